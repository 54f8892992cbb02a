/// The schema of an index: which keys are documents, and how their fields are indexed.
import A2Base

public struct Schema: Equatable, Sendable {
    public enum KeyType: String, Sendable {
        case hash = "HASH"
        case json = "JSON"
    }

    public internal(set) var keyType = KeyType.hash
    public internal(set) var prefixes: [[UInt8]] = [[]]
    /// The factor of every document's score.
    public internal(set) var score = 1.0
    public internal(set) var language = Stemmer.defaultLanguage
    /// Nil for the default list.
    public internal(set) var customStopWords: [[UInt8]]?
    public internal(set) var fields: [Field] = []
    /// An expression that a key has to satisfy.
    public internal(set) var filter: [UInt8]?
    /// The fields or paths at which a document has a language, a score and a payload of its own.
    public internal(set) var languageField: [UInt8]?
    public internal(set) var scoreField: [UInt8]?
    public internal(set) var payloadField: [UInt8]?
    var stopWords = StopWords.standard

    static var fieldCountMax: Int { 1024 }

    public static func == (left: Schema, right: Schema) -> Bool {
        (left.keyType, left.prefixes, left.score, left.language, left.customStopWords, left.fields)
            == (right.keyType, right.prefixes, right.score, right.language, right.customStopWords, right.fields)
            && [left.filter, left.languageField, left.scoreField, left.payloadField]
                == [right.filter, right.languageField, right.scoreField, right.payloadField]
    }

    func field(named name: [UInt8]) -> Int? { fields.firstIndex { $0.name == name } }
}

public struct Field: Equatable, Sendable {
    public enum Kind: Equatable, Sendable {
        case text(weight: Double)
        /// Without a separator a value is one tag.
        case tag(separator: UInt8?)
        case numeric, geo
        case vector(VectorFormat)
    }

    /// In the order of FT.INFO.
    public enum Flag: String, CaseIterable, Sendable {
        case caseSensitive = "CASESENSITIVE"
        case sortable = "SORTABLE"
        case sortsUnchanged = "UNF"
        case noStem = "NOSTEM"
        case noIndex = "NOINDEX"
        /// Has no effect on queries: suffixes are always found by a scan of the terms.
        case suffixTrie = "WITHSUFFIXTRIE"
        case indexesEmpty = "INDEXEMPTY"
        case indexesMissing = "INDEXMISSING"

        fileprivate var bit: UInt8 {
            switch self {
            case .caseSensitive: 1
            case .sortable: 2
            case .sortsUnchanged: 4
            case .noStem: 8
            case .noIndex: 16
            case .suffixTrie: 32
            case .indexesEmpty: 64
            case .indexesMissing: 128
            }
        }
    }

    /// The field of a hash, or the path in a JSON document.
    public let identifier: [UInt8]
    public let name: [UInt8]
    public internal(set) var kind: Kind
    private var flags: UInt8 = 0

    init(identifier: [UInt8], name: [UInt8], kind: Kind) {
        self.identifier = identifier
        self.name = name
        self.kind = kind
    }

    public func has(_ flag: Flag) -> Bool { flags & flag.bit != 0 }

    mutating func set(_ flag: Flag) { flags |= flag.bit }

    var textWeight: Double? { if case .text(let weight) = kind { weight } else { nil } }
    var isTag: Bool { if case .tag = kind { true } else { false } }
    var isNumeric: Bool { if case .numeric = kind { true } else { false } }
    var isGeo: Bool { if case .geo = kind { true } else { false } }
    var vectorFormat: VectorFormat? { if case .vector(let format) = kind { format } else { nil } }
    /// Whether the index keeps a copy of its first string, to sort by.
    var hasSortKeys: Bool { has(.sortable) && (isTag || textWeight != nil) }
}

public struct VectorFormat: Equatable, Sendable {
    public enum Element: String, Sendable {
        case float32 = "FLOAT32"
        case float64 = "FLOAT64"
        case float16 = "FLOAT16"
        case brainFloat16 = "BFLOAT16"
        case int8 = "INT8"
        case uint8 = "UINT8"

        var bytes: Int {
            switch self {
            case .float64: 8
            case .float32: 4
            case .float16, .brainFloat16: 2
            case .int8, .uint8: 1
            }
        }
    }

    public enum Metric: String, Sendable {
        case euclidean = "L2"
        case innerProduct = "IP"
        case cosine = "COSINE"
    }

    /// The options of HNSW, which FT.INFO repeats. No graph is built: queries scan the vectors or their `SignCodes`.
    /// Only `searchWidth` has an effect, on `VectorTarget.margin`.
    public struct Graph: Equatable, Sendable {
        public internal(set) var edgeCount = 16
        public internal(set) var constructionWidth = 200
        public internal(set) var searchWidth = 10
    }

    public let element: Element
    public let dimensions: Int
    public let metric: Metric
    /// Nil for FLAT.
    public let graph: Graph?

    static var dimensionsMax: Int { 32768 }

    var hasSignCodes: Bool { graph != nil && element != .float64 && dimensions >= SignCodes.dimensionsMin }
    var blobBytes: Int { dimensions * element.bytes }

    /// Nil unless the blob has the length of one vector.
    func components(of blob: [UInt8]) -> [Double]? {
        guard blob.count == blobBytes else { return nil }
        return blob.withUnsafeBytes { raw in
            func read<Stored: BitwiseCopyable>(_ convert: (Stored) -> Double) -> [Double] {
                let stride = MemoryLayout<Stored>.stride
                return (0..<dimensions).map { convert(raw.loadUnaligned(fromByteOffset: $0 * stride, as: Stored.self)) }
            }
            return switch element {
            case .float64: read { (value: Double) in value }
            case .float32: read { (value: Float) in Double(value) }
            case .float16: read { (value: Float16) in Double(value) }
            case .brainFloat16: read { (bits: UInt16) in Double(Float(bitPattern: UInt32(bits) << 16)) }
            case .int8: read { (value: Int8) in Double(value) }
            case .uint8: read { (value: UInt8) in Double(value) }
            }
        }
    }
}
