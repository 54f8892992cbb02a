/// A session of HOTKEYS: the keys that cost the most time and traffic between START and STOP.
import A2Base

public struct KeyProfile: Sendable {
    public struct Cost: Sendable {
        public var nanoseconds: Int64 = 0
        public var bytes: Int64 = 0

        fileprivate mutating func add(_ other: Cost) {
            nanoseconds &+= other.nanoseconds
            bytes &+= other.bytes
        }
    }

    /// Sums for a bounded number of keys. When it is full, the cheaper half is dropped.
    public struct Ranking: Sendable {
        private var sums: [[UInt8]: Int64] = [:]

        private static let keysMax = 4096

        public init() {}

        fileprivate mutating func add(_ name: [UInt8], _ amount: Int64) {
            sums[name, default: 0] &+= amount
            if sums.count > Self.keysMax { sums = Dictionary(uniqueKeysWithValues: top(Self.keysMax / 2)) }
        }

        public func top(_ count: Int) -> [([UInt8], Int64)] {
            sums.sorted { $0.value == $1.value ? $0.key.lexicographicallyPrecedes($1.key) : $0.value > $1.value }
                .prefix(count).map { ($0.key, $0.value) }
        }
    }

    /// The ranking by time and, below, by traffic. Each is nil if HOTKEYS START did not ask for that metric.
    public var byTime: Ranking?
    public var byTraffic: Ranking?
    public var shownCount = 10
    public var sampleRatio = 1
    /// Nil for all slots.
    public var slots: Set<Int>?
    public let startMilliseconds: Int64
    public var endMilliseconds = Int64.max
    public private(set) var isActive = true
    /// The cost of all commands.
    public private(set) var total = Cost()
    /// The cost of the commands in `slots`.
    public private(set) var selected = Cost()
    /// The cost of the sampled commands.
    public private(set) var sampled = Cost()
    /// The readings of the process, for its CPU time, at the start of the session. `after` has those at the end, once
    /// they are known.
    public let before: ProcessReadings
    public var after: ProcessReadings?
    private var random: SeededRandom

    private static let nameBytesMax = 1024

    public init(_ readings: ProcessReadings, seed: UInt64, nowMilliseconds: Int64) {
        before = readings
        random = SeededRandom(seed: seed)
        startMilliseconds = nowMilliseconds
    }

    public mutating func stop(at nowMilliseconds: Int64) {
        isActive = false
        endMilliseconds = min(endMilliseconds, nowMilliseconds)
    }

    public mutating func stopIfDue(at nowMilliseconds: Int64) {
        if nowMilliseconds >= endMilliseconds { stop(at: nowMilliseconds) }
    }

    /// The keys of a command share its cost equally.
    mutating func add(_ command: CommandSpec.Reference, _ arguments: Arguments, _ cost: Cost, nowMilliseconds: Int64) {
        stopIfDue(at: nowMilliseconds)
        guard isActive else { return }
        total.add(cost)
        guard command.pointee.accepts(argumentCount: arguments.count) else { return }
        var names: [[UInt8]] = []
        command.pointee.forEachKey(arguments) { [slots] index, _ in
            if slots?.contains(Slots.slot(of: arguments[index])) == false { return }
            names.append(Array(arguments[index].raw.prefix(Self.nameBytesMax)))
        }
        guard !names.isEmpty else { return }
        selected.add(cost)
        guard random.below(sampleRatio) == 0 else { return }
        sampled.add(cost)
        for name in names {
            byTime?.add(name, cost.nanoseconds / Int64(names.count))
            byTraffic?.add(name, cost.bytes / Int64(names.count))
        }
    }
}
