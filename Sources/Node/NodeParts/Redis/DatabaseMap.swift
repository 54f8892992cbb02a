/// The databases of a Redis server that a cluster takes in, and their numbers here.
import A2Base

public struct DatabaseMap: Equatable, Sendable {
    /// The number of each database in this cluster, keyed by its number at the source. Empty if all databases move and
    /// keep their numbers.
    private var targetsBySource: [Int: Int] = [:]

    public static let whole = DatabaseMap()

    private init() {}

    /// Reads "all", or a list such as "0:1,2". Nil if a number is invalid, or appears twice on one side.
    public init?(text: Substring) {
        if text == "all" { return }
        for pair in text.split(separator: ",", omittingEmptySubsequences: false) {
            let numbers = pair.split(separator: ":", omittingEmptySubsequences: false).map { UInt16($0).map(Int.init) }
            guard numbers.count <= 2, let source = numbers[0], let target = numbers[numbers.count - 1],
                target < Limits.databasesMax, targetsBySource[source] == nil, !targetsBySource.values.contains(target)
            else { return nil }
            targetsBySource[source] = target
        }
    }

    public var text: String {
        isWhole ? "all" : targetsBySource.sorted { $0.key < $1.key }.map { "\($0):\($1)" }.joined(separator: ",")
    }

    public var isWhole: Bool { targetsBySource.isEmpty }

    public func target(of source: Int) -> Int? { isWhole ? source : targetsBySource[source] }

    public func source(of target: Int) -> Int? { isWhole ? target : targetsBySource.first { $0.value == target }?.key }

    public func targets(below count: Int) -> [Int] { (0..<count).filter { source(of: $0) != nil } }

    /// A map of only the target databases, in which each keeps its number.
    public var ofTargets: DatabaseMap {
        var map = DatabaseMap()
        for target in targetsBySource.values { map.targetsBySource[target] = target }
        return map
    }

    public var targetMask: UInt32 { isWhole ? .max : targetsBySource.values.reduce(0) { $0 | 1 << $1 } }
}
