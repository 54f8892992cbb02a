/// A parsed query, with its fields resolved against a schema and its parameters filled in.
import A2CIntrinsics

struct Query {
    var root = QueryNode.nothing
    /// The terms of the query. A `QueryNode` refers to a term by its index here, so that the term has the same
    /// statistics in every part.
    var terms: [TextTerm] = []
    var vectors: [VectorTarget] = []
    /// The KNN clause, if any: only the `count` matches nearest to `vectors[vector]` are kept.
    var nearest: (vector: Int, count: Int)?
}

indirect enum QueryNode {
    case nothing, everything
    case term(Int)
    case tags(field: Int, [TermPattern])
    case numbers(field: Int, ClosedRange<Double>)
    case circle(field: Int, center: Coordinates, radiusMeters: Double)
    case vectorRange(vector: Int, radius: Double)
    case missing(field: Int)
    case keys([[UInt8]])
    case allOf([QueryNode], Proximity)
    case anyOf([QueryNode])
    case not(QueryNode)
    /// Matches every document, and adds to the scores of some.
    case optional(QueryNode)
    case weighted(QueryNode, Double)
}

/// Where the words of an intersection have to be.
struct Proximity {
    /// How many other words may lie between them; nil for any number.
    var slop: Int?
    var isOrdered = false

    static var phrase: Proximity { Proximity(slop: 0, isOrdered: true) }

    var isRestricted: Bool { slop != nil || isOrdered }
}

struct TextTerm {
    let pattern: TermPattern
    /// For each field of the schema, whether the term is looked for in it.
    let isInField: [Bool]
}

struct VectorTarget {
    let field: Int
    let format: VectorFormat
    let vector: Vector
    /// Nil for a field that is scanned exactly.
    let signTable: SignTable?
    /// The name under which rows have their distance.
    var distanceName: [UInt8]?
    /// EF_RUNTIME, if the query has one.
    var searchWidth: Int?

    init(field: Int, format: VectorFormat, vector: Vector) {
        self.field = field
        self.format = format
        self.vector = vector
        signTable = if format.hasSignCodes, case .single(let components) = vector { SignTable(components) } else { nil }
    }

    /// A vector is skipped only if its `SignCodes` estimate exceeds the limit by this many times the bound of its
    /// standard error. The default search width gives 1.4.
    var margin: Float {
        Float(1.4 + 0.2 * a2_binary_logarithm(Double(searchWidth ?? format.graph?.searchWidth ?? 10) / 10))
    }
}

/// The arguments of a command that change how its query is read.
struct QueryOptions {
    var dialect = 1
    var parameters: [[UInt8]: [UInt8]] = [:]
    /// VERBATIM turns it off.
    var usesStems = true
    var dropsStopWords = true
    var language: String?
    var proximity = Proximity()
    var fieldNames: [[UInt8]]?
    /// FILTER and GEOFILTER of FT.SEARCH: a field, and the words of a range.
    var ranges: [(field: [UInt8], words: [[UInt8]])] = []
}
