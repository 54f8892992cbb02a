/// The commands for a Redis replica, encoded.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient

public final class ReplicaCommands {
    public var bytes = ByteBuffer(capacity: 64 << 10)
    public var databases = DatabaseMap.whole
    private var database = -1
    private var commandCount = 0

    /// Removes and returns the commands since the last call, with their number, for a receiver that replies to each.
    public func take() -> (bytes: [UInt8], count: Int) {
        defer { bytes.removeAll() }
        return (bytes.array, exchange(&commandCount, with: 0))
    }

    public func select(_ database: Int) {
        if database == self.database { return }
        self.database = database
        append("SELECT", Array("\(databases.source(of: database) ?? database)".utf8))
    }

    /// The caller adds exactly `count` arguments.
    func begin(_ name: StaticString, count: Int) {
        commandCount += 1
        bytes.append(UInt8(ascii: "*"))
        bytes.append(decimal: count + 1)
        bytes.append("\r\n")
        add(ByteView(name))
    }

    func add(_ argument: ByteView) {
        bytes.append(UInt8(ascii: "$"))
        bytes.append(decimal: argument.count)
        bytes.append("\r\n")
        bytes.append(argument)
        bytes.append("\r\n")
    }

    func add(words: some Sequence<String>) { for word in words { word.withBytes(add) } }

    public func append(words: [[UInt8]]) {
        commandCount += 1
        bytes.append(request: words)
    }

    public func append(_ name: StaticString, _ arguments: [UInt8]..., then words: [String] = []) {
        begin(name, count: arguments.count + words.count)
        for argument in arguments { argument.withView(add) }
        add(words: words)
    }
}
