/// The search indexes of a Redis server, as FT.INFO describes them.
import A2NodeState
import A2RESP
import A2RESPClient
import A2Search

/// The arguments of FT.CREATE, as far as FT.INFO reveals them.
public struct IndexDefinition: Equatable {
    public let name: [UInt8]
    public private(set) var words: [[UInt8]] = []

    private static let optionsByField = [
        "key_type": "ON", "default_language": "LANGUAGE", "default_score": "SCORE", "filter": "FILTER",
        "language_field": "LANGUAGE_FIELD", "score_field": "SCORE_FIELD", "payload_field": "PAYLOAD_FIELD",
    ]
    private static let vectorOptionsByField = [
        "data_type": "TYPE", "dim": "DIM", "distance_metric": "DISTANCE_METRIC", "M": "M",
        "ef_construction": "EF_CONSTRUCTION",
    ]

    /// `info` is the reply of FT.INFO, in RESP2 or RESP3.
    init(name: [UInt8], info: ReplyValue) {
        self.name = name
        for entry in info["index_definition"]?.entries ?? [] {
            if entry.key.text == "prefixes" { append(list: "PREFIX", entry.value) }
            guard let option = Self.optionsByField[entry.key.text ?? ""] else { continue }
            words += [Array(option.utf8), entry.value.word]
        }
        words += info["index_options"]?.elements?.map(\.word) ?? []
        if let stopWords = info["stopwords_list"] { append(list: "STOPWORDS", stopWords) }
        words.append(Array("SCHEMA".utf8))
        for field in info["attributes"]?.elements ?? [] { append(field: field) }
    }

    private mutating func append(list option: String, _ list: ReplyValue) {
        let elements = list.elements?.map(\.word) ?? []
        words += [option, "\(elements.count)"].map { Array($0.utf8) } + elements
    }

    private mutating func append(field: ReplyValue) {
        var rest = (field.elements ?? field.entries?.flatMap { [$0.key, $0.value] } ?? [])[...]
        var vectorOptions: [ReplyValue] = []
        var flags: [[UInt8]] = []
        while let label = rest.popFirst()?.text {
            // In RESP2 a flag is a label without a value. Flags are in upper case, and the labels of values in lower
            // case, apart from these three.
            guard label != label.uppercased() || ["WEIGHT", "SEPARATOR", "M"].contains(label),
                let value = rest.popFirst()
            else {
                flags.append(Array(label.utf8))
                continue
            }
            switch label {
            case "identifier", "type", "algorithm": words.append(value.word)
            case "attribute": words += [Array("AS".utf8), value.word]
            case "WEIGHT", "SEPARATOR": if !value.word.isEmpty { words += [Array(label.utf8), value.word] }
            case "flags": flags += value.elements?.map(\.word) ?? []
            default:
                if let option = Self.vectorOptionsByField[label] {
                    vectorOptions += [.bulk(Array(option.utf8)), value]
                }
            }
        }
        if !vectorOptions.isEmpty { words += [Array("\(vectorOptions.count)".utf8)] + vectorOptions.map(\.word) }
        words += flags
    }

    /// The reason why a2 would refuse this definition; nil if it would accept it.
    var objection: String? {
        do { _ = try Schema(words: words) } catch { return error.text }
        return nil
    }
}

extension ReplyValue {
    /// The reply as an argument of FT.CREATE. A number gets the same digits in both protocols.
    fileprivate var word: [UInt8] {
        if let integer = bytes == nil ? integer : nil { return Array("\(integer)".utf8) }
        if case .double(let number) = self { return Array("\(number)".utf8) }
        return bytes ?? []
    }
}

public struct SourceIndexes {
    private(set) var definitions: [IndexDefinition] = []
    /// The memory that the indexes use at the source.
    public private(set) var bytes = 0
    /// The server has the search module, and the move includes its database.
    public private(set) var isSearchable = false
    private let targetDatabase: Int?

    /// Reads the indexes of database 0 from one server; all shards of a Redis Cluster have the same. It selects that
    /// database, because Valkey has separate indexes in each.
    public init(_ connection: Connection, databases: DatabaseMap) throws(ClientError) {
        targetDatabase = databases.target(of: 0)
        guard targetDatabase != nil else { return }
        _ = try connection.call("SELECT", "0")
        guard let names = try connection.call("FT._LIST").elements else { return }
        isSearchable = true
        for name in names.compactMap(\.bytes) {
            guard let info = try Self.info(of: name, at: connection) else { continue }
            definitions.append(IndexDefinition(name: name, info: info))
            for field in ["inverted_sz_mb", "vector_index_sz_mb", "doc_table_size_mb", "sortable_values_size_mb"] {
                let megabytes = info[field].flatMap { Double($0.word.text) } ?? 0
                if 0..<1e9 ~= megabytes { bytes += Int(megabytes * 1_048_576) }
            }
        }
    }

    public static func info(of name: [UInt8], at connection: Connection) throws(ClientError) -> ReplyValue? {
        let info = try connection.call([Array("FT.INFO".utf8), name], timeoutMilliseconds: 120_000)
        return info.isError ? nil : info
    }

    public var copiable: [IndexDefinition] { targetDatabase == 0 ? definitions.filter { $0.objection == nil } : [] }

    public var obstacles: [String] {
        definitions.compactMap { definition in
            let objection = targetDatabase == 0 ? definition.objection : "only database 0 has search indexes"
            return objection.map { "the search index \(definition.name.text) cannot be copied: \($0)" }
        }
    }
}
