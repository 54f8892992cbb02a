/// The data of SLOWLOG, and of each log of COMMANDLOG: the latest commands that exceeded a threshold.
import A2Base

public final class SlowLog: Sendable {
    public struct Entry: Sendable {
        public let id: Int64
        public let unixSeconds: Int64
        /// The command's duration in microseconds, or in the logs of large requests and replies their size in bytes.
        public let amount: UInt64
        public let arguments: [[UInt8]]
        public let clientAddress: [UInt8]
        public let clientName: [UInt8]
    }

    private struct State {
        /// Oldest first.
        var entries: [Entry] = []
        var nextID: Int64 = 0
        var entriesMax = 128
    }

    /// The same limits as in Redis.
    private static let argumentsMax = 32
    private static let argumentBytesMax = 128

    private let state = Guarded<State>(State())

    func add(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session, amount: UInt64,
        nowSeconds: Int64
    ) {
        let arguments = Self.trimmed(arguments) { command.pointee.hides($0, of: arguments) }
        let address = session.address
        let name = session.name
        state.withLock { state in
            guard state.entriesMax > 0 else { return }
            state.entries.append(
                Entry(
                    id: state.nextID, unixSeconds: nowSeconds, amount: amount, arguments: arguments,
                    clientAddress: address, clientName: name))
            state.nextID += 1
            if state.entries.count > state.entriesMax { state.entries.removeFirst() }
        }
    }

    static func trimmed(_ arguments: Arguments, hiding isHidden: (Int) -> Bool) -> [[UInt8]] {
        let count = arguments.count
        let shown = count > argumentsMax ? argumentsMax - 1 : count
        var result: [[UInt8]] = []
        for index in 0..<shown {
            let argument = arguments[index]
            if isHidden(index) {
                result.append(Array("(redacted)".utf8))
            } else if argument.count > argumentBytesMax {
                let left = argument.count - argumentBytesMax
                result.append(argument.slice(0, argumentBytesMax).array + Array("... (\(left) more bytes)".utf8))
            } else {
                result.append(argument.array)
            }
        }
        if shown < count { result.append(Array("... (\(count - shown) more arguments)".utf8)) }
        return result
    }

    /// Sets the maximum length and drops the oldest entries beyond it.
    func trim(to count: Int) {
        state.withLock { state in
            state.entriesMax = count
            if state.entries.count > count { state.entries.removeFirst(state.entries.count - count) }
        }
    }

    public var count: Int { state.withLock { $0.entries.count } }

    /// The latest entries, newest first.
    public func latest(_ count: Int) -> [Entry] {
        state.withLock { Array($0.entries.suffix(count).reversed()) }
    }

    public func removeAll() { state.withLock { $0.entries.removeAll() } }
}
