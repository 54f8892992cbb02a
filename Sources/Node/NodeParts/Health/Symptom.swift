/// One figure that clients feel, read once a second, and whether it has become sharply and lastingly worse.
///
/// A reading is bad if it is several times the figure's normal, which is learned from the good readings of the last ten
/// minutes. Until there is a normal, that of the other nodes or links takes its place. So a node that starts slow is
/// noticed too.
import A2Base

public struct Symptom: Sendable {
    public enum Measure: Hashable, Sendable {
        /// The mean wait of clients, in milliseconds. Waits for other nodes are kept apart, because they are as long as
        /// the distance makes them.
        case wait(isRemote: Bool)
        /// The 99th percentile of the waits on this node, in milliseconds.
        case longestWaits
        /// The percentage of commands that fail.
        case errors
        /// In milliseconds.
        case lag(behind: Replica)

        /// A reading below the floor is never bad, however small the normal is. One from the ceiling on always is.
        fileprivate var bounds: (floor: Double, ceiling: Double) {
            switch self {
            case .wait: (25, 500)
            case .longestWaits: (150, 750)
            case .errors: (0.5, .infinity)
            case .lag: (500, 5000)
            }
        }
    }

    public struct Reading: Sendable {
        /// Nil if there was nothing to measure, as on a node without clients.
        public var value: Double?
        /// The same figure of the other nodes or links.
        public var elsewhere: Double?
        /// The part of the value that the cluster's layout explains, such as a round trip.
        public var unavoidable = 0.0

        public init(_ value: Double?, elsewhere: Double? = nil, unavoidable: Double = 0) {
            self.value = value
            self.elsewhere = elsewhere
            self.unavoidable = unavoidable
        }
    }

    public enum Reference: Equatable, Sendable {
        case own(Double)
        case elsewhere(Double)

        fileprivate var value: Double {
            switch self {
            case .own(let value), .elsewhere(let value): value
            }
        }
    }

    /// A change that has lasted.
    public struct Change: Sendable {
        /// The median of the recent bad readings.
        public let value: Double
        /// Nil if there is nothing to compare with, or the value is bad only because it has reached the ceiling.
        public let reference: Reference?
        /// Monotonic.
        public let since: MonotonicTime
    }

    private enum Verdict {
        case none, good
        case bad(Double)
    }

    public private(set) var change: Change?
    private let measure: Measure
    /// The last ten seconds, oldest first.
    private var verdicts: [Verdict] = []
    /// The medians of ten good readings each, oldest first, and the readings for the next one.
    private var levels: [Double] = []
    private var openLevel: [Double] = []
    private var normal: Double?

    public static let sharpFactor = 4.0
    private static let windowCount = 10
    private static let badCountMin = 4
    /// A change ends after this many seconds without a bad reading.
    private static let recoveryCount = 4
    private static let levelsMax = 60
    /// A change that has lasted this long becomes the new normal, since the application or the network may have changed
    /// for good.
    private static let acceptanceMilliseconds: Int64 = 3_600_000

    public init(of measure: Measure) { self.measure = measure }

    public mutating func note(_ reading: Reading, now: MonotonicTime) {
        if let change, now - change.since >= Self.acceptanceMilliseconds, change.reference != nil {
            levels = [change.value]
            normal = change.value
        }
        let (floor, ceiling) = measure.bounds
        let reference = normal.map(Reference.own) ?? reading.elsewhere.map(Reference.elsewhere)
        let sharp = reference.map { max(floor, Self.sharpFactor * max($0.value, reading.unavoidable)) } ?? .infinity
        var verdict = Verdict.none
        if let value = reading.value {
            verdict = value >= min(sharp, ceiling) ? .bad(value) : .good
            if case .good = verdict { learn(value) }
        }
        if verdicts.count == Self.windowCount { verdicts.removeFirst() }
        verdicts.append(verdict)
        guard verdicts.suffix(Self.recoveryCount).contains(where: { if case .bad = $0 { true } else { false } }) else {
            change = nil
            return
        }
        let bad = verdicts.compactMap { if case .bad(let value) = $0 { value } else { nil } }
        let goodCount = verdicts.count { if case .good = $0 { true } else { false } }
        let value = Self.median(bad)
        guard change != nil || bad.count >= Self.badCountMin && (bad.count > goodCount || value >= ceiling) else {
            return
        }
        change = Change(
            value: value, reference: value >= sharp ? reference : nil,
            since: change?.since ?? now - Int64(bad.count) * 1000)
    }

    private mutating func learn(_ value: Double) {
        openLevel.append(value)
        // The first level takes half as long, so that a new node soon has a normal.
        guard openLevel.count >= (levels.isEmpty ? Self.windowCount / 2 : Self.windowCount) else { return }
        levels = levels.suffix(Self.levelsMax - 1) + [Self.median(openLevel)]
        openLevel.removeAll(keepingCapacity: true)
        normal = Self.median(levels)
    }

    private static func median(_ values: [Double]) -> Double { values.sorted()[values.count / 2] }
}
