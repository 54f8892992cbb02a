/// How the memory of the process is divided between the data and all else.
import A2Base

public struct MemoryShares: Sendable {
    /// `memory-limit`, or else the memory of the control group or the machine.
    public let processBytes: Int
    private let settings: Settings

    /// The program, its threads, and the smallest backlog and buffers.
    private static let fixedBytes = 80 << 20

    fileprivate init(_ settings: Settings) {
        self.settings = settings
        let known = settings.integer(.memoryLimit) > 0 ? settings.integer(.memoryLimit) : settings.usableMemoryBytes
        processBytes = known > 0 ? min(known, 1 << 56) : 1 << 56
    }

    private var isExplicit: Bool { settings.integer(.memoryLimit) > 0 }

    /// The memory set aside for everything that `maxmemory` does not count, fragmentation included.
    private var overheadBytes: Int { Self.fixedBytes + processBytes / 7 }

    /// The highest maxmemory that fits the process. A thirty-second of it stays free for the writes that peers accept at
    /// the same time.
    public var largestMaxmemoryBytes: Int { max(processBytes - overheadBytes, 0) / 33 * 32 }

    /// Above this much data, a node that cannot evict or spill takes no more from its peers.
    public var mergedBytesMax: Int {
        let maxmemory = min(settings.integer(.maxmemory), 1 << 56)
        return max(processBytes - overheadBytes, maxmemory + maxmemory / 32, isExplicit ? 0 : processBytes / 2)
    }

    /// The limit for the data together with the requests and replies that are under way.
    public var workingBytesMax: Int { processBytes - overheadBytes / 4 * 3 }

    /// Above this resident size, writes and merges wait. The rest is for what frees memory, for heartbeats and votes, and
    /// for an administrator.
    public var residentBytesMax: Int { processBytes - min(processBytes / 18 + 8 << 20, processBytes / 8) }

    /// Above this resident size, the process could reach its limit before it next measures itself.
    public var nearResidentBytes: Int { 2 * residentBytesMax - processBytes }

    /// The size from which a freed block has to return to the system at once; nil if the process is large enough for
    /// whatever malloc keeps. The heap of each thread would keep several such blocks, which together exceed the reserve
    /// above `residentBytesMax`. Mapping a block costs page faults, so the size grows with the limit.
    public var mappedBlockBytesMin: Int? { processBytes < 8 << 30 ? max(processBytes / 1024, 256 << 10) : nil }

    /// The large consumers of memory besides the data and the clients. Each waits, or gives up, at its share.
    public enum Consumer: String, CaseIterable, Sendable {
        /// The unsent output of one link. `heldFrames` is the frames of all links that wait for a gap to be filled.
        case link
        case heldFrames = "held_frames"
        /// A state that arrives on one link. A larger one goes to a temporary file.
        case state
        /// The cold values that one batch of frames or one join reads ahead.
        case readAhead = "read_ahead"
        /// The entries of one strong keyspace that are not committed.
        case keyspace
        /// The Lua interpreter of one thread.
        case scripts
        /// The names of the changed keys that one Redis replica, or one migration, has yet to copy.
        case changedKeys = "changed_keys"
        /// The deletions that all partitions remember until every member has them.
        case deletions
    }

    /// The consumer's share of memory. It also depends on `maxmemory`, so that one script on a small node cannot take
    /// all of a large machine.
    public func bytes(for consumer: Consumer) -> Int {
        let maxmemory = min(settings.integer(.maxmemory), 1 << 56)
        let room = Self.fixedBytes + min(processBytes, maxmemory > 0 ? max(2 * maxmemory, 1 << 30) : .max) / 7
        func share(of option: Option, divisor: Int) -> Int {
            let bytes = settings.integer(option)
            return settings.source(of: option) == .standard ? min(bytes, room / divisor) : bytes
        }
        return switch consumer {
        case .link: share(of: .peerBufferBytes, divisor: 16)
        case .heldFrames: min(max(maxmemory > 0 ? maxmemory / 32 : room / 8, 2 << 20), 128 << 20)
        case .state: min(room / 16, 256 << 20)
        case .readAhead: min(room / 8, 128 << 20)
        case .keyspace: min(room / 8, 64 << 20)
        case .scripts: share(of: .scriptMemoryMax, divisor: 6)
        case .changedKeys: min(room / 4, 512 << 20)
        case .deletions: min(room / 16, 128 << 20)
        }
    }

    /// The `memory-limit` that leaves room for this much data.
    public static func limitBytes(forData bytes: Int) -> Int { (min(bytes, 1 << 56) / 32 * 33 + fixedBytes) / 6 * 7 }

    /// Set if `maxmemory` leaves too little room. That is fatal only if `memory-limit` is given.
    public var shortage: (text: String, isFatal: Bool)? {
        let maxmemory = settings.integer(.maxmemory)
        guard maxmemory > largestMaxmemoryBytes || isExplicit && largestMaxmemoryBytes == 0 else { return nil }
        let neededBytes = Self.limitBytes(forData: maxmemory)
        let lower =
            largestMaxmemoryBytes >> 20 > 0 ? "set maxmemory to at most \(largestMaxmemoryBytes >> 20)mb, or " : ""
        // If maxmemory is a percentage, also advise a fixed size, because the percentage would grow with the limit.
        let fixed = if case .text = settings[.maxmemory] { " and a maxmemory of \(maxmemory >> 20)mb" } else { "" }
        return (
            "the data leaves too little room for buffers in a process of \(String(humanBytes: processBytes)): "
                + "\(lower)give it \(neededBytes >> 20 + 2)mb\(fixed)", isExplicit
        )
    }
}

extension Settings {
    public var memoryShares: MemoryShares { MemoryShares(self) }
}
