/// Commands that an HTTP request or a gRPC call stands for, in one allocation.
import A2Base

public struct CommandQueue {
    /// For each command its number of words, then each word's length and bytes. Numbers take 32 bits.
    private var bytes: [UInt8] = []
    private var firstOffset = 0
    private var lastOffset = 0
    public private(set) var count = 0

    public init() {}

    public init(_ commands: [[[UInt8]]]) {
        for command in commands {
            beginCommand(expectedBytes: 0)
            for word in command { word.withView { append(word: $0) } }
        }
    }

    /// One command with a key.
    public init(_ name: StaticString, _ key: ByteView, _ argument: ByteView? = nil) {
        beginCommand(expectedBytes: 32 + key.count + (argument?.count ?? 0))
        append(word: ByteView(name))
        append(word: key)
        if let argument { append(word: argument) }
    }

    public mutating func beginCommand(expectedBytes: Int) {
        if count == 0, expectedBytes > 0 { bytes.reserveCapacity(expectedBytes) }
        lastOffset = bytes.count
        count += 1
        append(number: 0)
    }

    /// Extends the last command.
    public mutating func append(word: ByteView) {
        append(number: word.count)
        bytes.append(contentsOf: word.raw)
        bytes.withUnsafeMutableBytes { [lastOffset] in
            let words = $0.loadUnaligned(fromByteOffset: lastOffset, as: UInt32.self)
            $0.storeBytes(of: words + 1, toByteOffset: lastOffset, as: UInt32.self)
        }
    }

    private mutating func append(number: Int) { withUnsafeBytes(of: UInt32(number)) { bytes.append(contentsOf: $0) } }

    /// The words are valid until `body` returns.
    public func withFirst<Result>(_ body: (CommandWords) -> Result) -> Result {
        precondition(count > 0, "no command is left")
        return bytes.withView { body(CommandWords($0.dropFirst(firstOffset))) }
    }

    public mutating func removeFirst() {
        guard count > 1 else {
            self = CommandQueue()
            return
        }
        firstOffset += withFirst { $0.reduce(4) { $0 + 4 + $1.count } }
        count -= 1
    }

    public func hasWord(longerThan bytesMax: Int) -> Bool {
        var rest = self
        while rest.count > 0, !rest.withFirst({ $0.contains { $0.count > bytesMax } }) { rest.removeFirst() }
        return rest.count > 0
    }
}

/// The name and the arguments of one command. They lie in one buffer, in order.
public struct CommandWords: Sequence, IteratorProtocol {
    public private(set) var count: Int
    private var rest: ByteView

    fileprivate init(_ bytes: ByteView) {
        count = Int(bytes.word32(at: 0))
        rest = bytes.dropFirst(4)
    }

    public var name: ByteView { rest.slice(4, Int(rest.word32(at: 0))) }

    public mutating func next() -> ByteView? {
        guard count > 0 else { return nil }
        let word = name
        count -= 1
        rest = rest.dropFirst(4 + word.count)
        return word
    }
}
