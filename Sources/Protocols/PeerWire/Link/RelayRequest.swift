/// Read-only commands that a node asks a peer to run for one of its clients (A2.RELAY).
///
///     database(1) protocol(1) count, then for each command: count, then its length-prefixed words
import A2Base

public struct RelayRequest: Equatable, Sendable {
    public let database: UInt8
    /// The client's version of RESP, in which the peer encodes the replies.
    public let protocolVersion: UInt8
    /// No command is empty.
    public let commands: [[[UInt8]]]

    public static let commandsMax = 256
    public static let wordsPerCommandMax = 16
    /// The size limit of all words together.
    public static let bytesMax = 1 << 20
    public static let replyBytesMax = 16 << 20

    public init(database: UInt8, protocolVersion: UInt8, commands: [[[UInt8]]]) {
        self.database = database
        self.protocolVersion = protocolVersion
        self.commands = commands
    }

    init?(_ reader: inout ByteReader) {
        database = reader.byte()
        protocolVersion = reader.byte()
        let count = reader.count()
        guard Int(database) < Limits.databasesMax, 2...3 ~= protocolVersion, count <= Self.commandsMax else {
            return nil
        }
        var commands = [[[UInt8]]]()
        var bytes = 0
        for _ in 0..<count {
            let wordCount = reader.count()
            guard 1...Self.wordsPerCommandMax ~= wordCount else { return nil }
            let words = (0..<wordCount).map { _ in reader.lengthPrefixed() }
            bytes += words.reduce(0) { $0 + $1.count }
            guard bytes <= Self.bytesMax else { return nil }
            commands.append(words.map(\.array))
        }
        self.commands = commands
    }

    func encode(to out: inout ByteBuffer) {
        out.append(database)
        out.append(protocolVersion)
        out.append(varint: commands.count)
        for words in commands {
            out.append(varint: words.count)
            for word in words {
                out.append(varint: word.count)
                out.append(word)
            }
        }
    }
}
