/// Estimates the most used keys of the last seconds by sampling, independently of the eviction policy.
import A2Base

/// Selects which commands of a thread are sampled: all at low load, and about a thousand a second at any higher load.
public struct SamplePace {
    private var commandsLeft = 1
    /// The number of commands that the next sample represents.
    public private(set) var weight = 1
    private var gapMax = 1
    private var samplesInTick = 0
    /// Gaps are random, because a fixed gap would always hit the same command of a periodic workload.
    private var random = SeededRandom(seed: 1)

    fileprivate static let samplesPerTickMax = 128

    public init() {}

    @inline(__always)
    public mutating func isDue() -> Bool {
        commandsLeft &-= 1
        return commandsLeft == 0
    }

    /// Returns the weight of the sample that is due, and a random number for choosing one of its keys.
    fileprivate mutating func take() -> (weight: Int, lot: Int) {
        samplesInTick += 1
        if samplesInTick.isMultiple(of: Self.samplesPerTickMax) { gapMax = min(gapMax * 2, 1 << 14) }
        defer { drawGap() }
        return (weight, Int(random.next() >> 1))
    }

    public mutating func sampleNext() {
        weight = 1
        commandsLeft = 1
    }

    /// Called ten times a second.
    public mutating func tick() {
        if samplesInTick < Self.samplesPerTickMax / 4, gapMax > 1 {
            gapMax /= 2
            if commandsLeft > 1 { drawGap() }
        }
        samplesInTick = 0
    }

    private mutating func drawGap() {
        weight = 1 + Int(random.next() >> 1) % gapMax
        commandsLeft = weight
    }
}

public final class HotKeys: Sendable {
    public struct Key {
        public let database: Int
        /// Truncated to `nameBytesMax`.
        public let name: [UInt8]
        public var uses: Int
        public var writes: Int
        var samples: Int
    }

    private struct Slot {
        var hash: UInt64 = 0
        var database = 0
        var nameBytes = 0
        var uses = 0
        var writes = 0
        var samples = 1
        /// This key's uses minus those of the other keys that have competed for the slot. The key loses the slot when
        /// this reaches zero.
        var lead = 0
    }

    /// The samples of one period. Its size is fixed, so sampling does not allocate.
    private struct Tally {
        var slots = [Slot](repeating: Slot(), count: slotCount)
        var names = [UInt8](repeating: 0, count: slotCount * nameBytesMax)
        var uses = 0
        var startMilliseconds: Int64?

        /// A copy with its own arrays. With shared ones, the next sample would allocate while it holds a partition.
        var unshared: Tally {
            if uses == 0 { return Tally(slots: [], names: [], startMilliseconds: startMilliseconds) }
            return Tally(
                slots: slots.map { $0 }, names: names.map { $0 }, uses: uses, startMilliseconds: startMilliseconds)
        }

        mutating func add(_ name: ByteView, _ sample: Slot) {
            uses += sample.uses
            let first = Int(sample.hash >> 32) % (slotCount / choices) * choices
            var weakest = first
            for index in first..<first + choices {
                if slots[index].hash == sample.hash, slots[index].database == sample.database {
                    slots[index].uses += sample.uses
                    slots[index].writes += sample.writes
                    slots[index].samples += 1
                    slots[index].lead += sample.uses
                    return
                }
                if slots[index].lead < slots[weakest].lead { weakest = index }
            }
            slots[weakest].lead -= sample.uses
            if slots[weakest].lead > 0 { return }
            slots[weakest] = sample
            for offset in 0..<sample.nameBytes { names[weakest * nameBytesMax + offset] = name[offset] }
        }
    }

    private static let slotCount = 256
    /// One sample can represent thousands of commands, so a rate from fewer samples than this is noise.
    private static let samplesMin = 3
    private static let choices = 4
    private static let nameBytesMax = 200
    private static let periodMilliseconds: Int64 = 5000

    /// All event loops add to the current tally; the first loop rotates them.
    private let tallies = Guarded<(current: Tally, former: Tally)>((Tally(), Tally()))

    @inline(never)
    public func sample(
        _ command: CommandSpec.Reference, arguments: Arguments, database: Int, pace: inout SamplePace,
        hash: (ByteView) -> UInt64
    ) {
        let (weight, lot) = pace.take()
        // Skip subcommands and administrative commands, most of which only inspect a key, as MEMORY USAGE and A2.META
        // do. Skip scripts too, because their commands are sampled individually.
        guard command.pointee.parent == nil, command.pointee.flags.isDisjoint(with: [.admin, .runsScript]) else {
            return
        }
        var keyCount = 0
        var passed = 0
        var place = 0
        command.pointee.forEachKey(arguments) { _, _ in keyCount += 1 }
        guard keyCount > 0 else { return }
        command.pointee.forEachKey(arguments) { index, _ in
            if passed == lot % keyCount { place = index }
            passed += 1
        }
        let name = arguments[place]
        let uses = weight * keyCount
        let sample = Slot(
            hash: hash(name), database: database,
            nameBytes: min(name.count, Self.nameBytesMax), uses: uses,
            writes: command.pointee.flags.contains(.write) ? uses : 0, lead: uses)
        tallies.withLock { $0.current.add(name, sample) }
    }

    /// Discards samples older than two periods.
    func tick(nowMilliseconds now: Int64) {
        tallies.withLock { tallies in
            if let start = tallies.current.startMilliseconds {
                if 0..<Self.periodMilliseconds ~= now - start { return }
                swap(&tallies.current, &tallies.former)
                for index in 0..<Self.slotCount { tallies.current.slots[index] = Slot() }
                tallies.current.uses = 0
            }
            tallies.current.startMilliseconds = now
        }
    }

    /// Returns the keys by descending use, the total uses of all keys, and the length of the interval.
    public func hottest(nowMilliseconds now: Int64) -> (keys: [Key], uses: Int, milliseconds: Int64) {
        let (current, former) = tallies.withLock { ($0.current.unshared, $0.former.unshared) }
        var keys: [UInt64: Key] = [:]
        for tally in [current, former] {
            for (index, slot) in tally.slots.enumerated() where slot.uses > 0 {
                let identity = slot.hash &+ UInt64(slot.database)
                keys[identity] = Key(
                    database: slot.database,
                    name: Array(tally.names[(index * Self.nameBytesMax)...].prefix(slot.nameBytes)),
                    uses: slot.uses + (keys[identity]?.uses ?? 0), writes: slot.writes + (keys[identity]?.writes ?? 0),
                    samples: slot.samples + (keys[identity]?.samples ?? 0))
            }
        }
        let start = former.startMilliseconds ?? current.startMilliseconds ?? now
        let uses = current.uses + former.uses
        // At low load every command is sampled, so no minimum applies.
        if uses > SamplePace.samplesPerTickMax { keys = keys.filter { $0.value.samples >= Self.samplesMin } }
        let sorted = keys.sorted { ($0.value.uses, $0.key) > ($1.value.uses, $1.key) }
        return (sorted.map(\.value), uses, max(now - start, 1))
    }
}
