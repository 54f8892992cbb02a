/// The search indexes of a Redis server, which a move defines in the cluster. The nodes build them from the copied keys.
import A2DataTools
import A2NodeState
import A2RESP
import A2RESPClient
import A2Search
import A2ToolSupport

/// The arguments of FT.CREATE, as far as FT.INFO reveals them.
struct IndexDefinition: Equatable {
    let name: [UInt8]
    private(set) var words: [[UInt8]] = []

    private static let optionsByField = [
        "key_type": "ON", "default_language": "LANGUAGE", "default_score": "SCORE", "filter": "FILTER",
        "language_field": "LANGUAGE_FIELD", "score_field": "SCORE_FIELD", "payload_field": "PAYLOAD_FIELD",
    ]
    private static let vectorOptionsByField = [
        "data_type": "TYPE", "dim": "DIM", "distance_metric": "DISTANCE_METRIC", "M": "M",
        "ef_construction": "EF_CONSTRUCTION",
    ]

    /// `info` may be in either protocol.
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
            // In RESP2 a flag has no value. Only the labels of values are in lower case, apart from these.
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

    /// The arguments of the further fields; nil if the two differ in any other way.
    func fields(addedTo former: IndexDefinition) -> [[UInt8]]? {
        let added = Array(words.dropFirst(former.words.count))
        return words.starts(with: former.words) && added.dropFirst().first == Array("AS".utf8) ? added : nil
    }

    /// Why a2 would refuse it.
    var objection: String? {
        do { _ = try Schema(words: words) } catch { return error.text }
        return nil
    }
}

extension ReplyValue {
    /// A number has the same digits in both protocols.
    fileprivate var word: [UInt8] {
        if let integer = bytes == nil ? integer : nil { return Array("\(integer)".utf8) }
        if case .double(let number) = self { return Array("\(number)".utf8) }
        return bytes ?? []
    }
}

struct SourceIndexes {
    private(set) var definitions: [IndexDefinition] = []
    private let targetDatabase: Int?

    /// A server without search has none. All shards of a Redis Cluster have the same ones.
    init(_ source: LiveRedis) throws {
        targetDatabase = source.databases.target(of: 0)
        guard targetDatabase != nil else { return }
        // Reading keys has left the other connection in any database, and Valkey has indexes in each.
        let connection = try NodeAccess.connect(source.connections[0].endpoint, tool: "migrate")
        _ = try connection.call("SELECT", "0")
        guard let names = try connection.call("FT._LIST").elements, !names.isEmpty else { return }
        definitions = try names.compactMap(\.bytes).compactMap { try Self.definition(of: $0, at: connection) }
    }

    private static func definition(of name: [UInt8], at connection: Connection) throws -> IndexDefinition? {
        let info = try connection.call([Array("FT.INFO".utf8), name], timeoutMilliseconds: 120_000)
        return info.isError ? nil : IndexDefinition(name: name, info: info)
    }

    var obstacles: [String] {
        definitions.compactMap { definition in
            let objection = targetDatabase == 0 ? definition.objection : "only database 0 has search indexes"
            return objection.map { "the search index \(definition.name.text) cannot be copied: \($0)" }
        }
    }

    /// Creates those that the cluster lacks, and adds the fields that the source has added. It reports other differences.
    func copy(to cluster: Connection, _ tool: Tool) throws {
        guard targetDatabase == 0 else { return }
        _ = try cluster.ask("SELECT", "0")
        // A new `KeyFetcher` expects the database of the endpoint.
        defer { _ = try? cluster.call("SELECT", "\(cluster.endpoint.database)") }
        for definition in definitions where definition.objection == nil {
            let name = definition.name.text
            var command = [Array("FT.CREATE".utf8), definition.name] + definition.words
            if let present = try Self.definition(of: definition.name, at: cluster) {
                if present == definition { continue }
                guard let added = definition.fields(addedTo: present) else {
                    tool.warn("the cluster has another definition of the search index \(name): compare their FT.INFO")
                    continue
                }
                command = [Array("FT.ALTER".utf8), definition.name, Array("SCHEMA".utf8), Array("ADD".utf8)] + added
            }
            let reply = try cluster.call(command)
            if let error = reply.errorText {
                throw ToolFailure.refused("the search index \(name) was not copied: \(error)")
            }
            tool.print("defined the search index \(name)")
        }
        // The source may have dropped it, or the operator may have prepared it here.
        let names: [[UInt8]] = try cluster.call("FT._LIST").elements?.compactMap(\.bytes) ?? []
        for name in names where !definitions.contains(where: { $0.name == name }) {
            tool.warn("only the cluster has the search index \(name.text): use FT.DROPINDEX if it is obsolete")
        }
    }
}
