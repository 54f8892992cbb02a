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

    /// For all that `maxmemory` does not count, fragmentation included.
    private var overheadBytes: Int { Self.fixedBytes + processBytes / 7 }

    /// It leaves a thirty-second for the writes that peers have accepted at the same time.
    public var largestMaxmemoryBytes: Int { max(processBytes - overheadBytes, 0) / 33 * 32 }

    /// Above this much data, a node that cannot evict or spill takes no more from its peers.
    public var mergedBytesMax: Int {
        let maxmemory = min(settings.integer(.maxmemory), 1 << 56)
        return max(processBytes - overheadBytes, maxmemory + maxmemory / 32, isExplicit ? 0 : processBytes / 2)
    }

    /// The data together with the requests and replies that are under way.
    public var workingBytesMax: Int { processBytes - overheadBytes / 4 * 3 }

    public var peerBufferBytes: Int { share(of: .peerBufferBytes, divisor: 16) }
    public var scriptBytesMax: Int { share(of: .scriptMemoryMax, divisor: 6) }

    /// The default of the option shrinks in a small process.
    private func share(of option: Option, divisor: Int) -> Int {
        let bytes = settings.integer(option)
        return settings.source(of: option) == .standard ? min(bytes, overheadBytes / divisor) : bytes
    }

    /// Set if `maxmemory` leaves too little room. That is fatal only if `memory-limit` is given.
    public var shortage: (text: String, isFatal: Bool)? {
        let maxmemory = settings.integer(.maxmemory)
        guard maxmemory > largestMaxmemoryBytes || isExplicit && largestMaxmemoryBytes == 0 else { return nil }
        let neededBytes = (min(maxmemory, 1 << 56) / 32 * 33 + Self.fixedBytes) / 6 * 7
        let lower =
            largestMaxmemoryBytes >> 20 > 0 ? "set maxmemory to at most \(largestMaxmemoryBytes >> 20)mb, or " : ""
        return (
            "the data leaves too little room for buffers in a process of \(String(humanBytes: processBytes)): "
                + "\(lower)give it \(neededBytes >> 20 + 2)mb", isExplicit
        )
    }
}

extension Settings {
    public var memoryShares: MemoryShares { MemoryShares(self) }
}
