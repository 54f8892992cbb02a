/// A command that needs all documents of a search index, wherever they are.
///
/// The client's node sends the command to each strong keyspace that may have documents, and with spread data to each
/// home. The definition replaces the name of the index there, because it may not have reached those nodes yet. They
/// reply with their *findings*, from which the client's node makes the reply.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

public final class IndexCall: Equatable {
    let task: IndexTask
    /// The command as the other nodes get it.
    public let forwardedWords: [[UInt8]]

    /// Creates the call on the client's node. The strong keyspaces that may have documents must already have replied.
    public init(
        _ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, protocolVersion: UInt8,
        on node: Node, nowMilliseconds: Int64
    ) throws(CommandError) {
        let index = node.indexes.index(arguments[1], for: session)
        task = try IndexTask.make(
            command, arguments, session, index: index,
            setting: IndexTask.Setting(
                node: node, isPart: false, protocolVersion: protocolVersion, nowMilliseconds: nowMilliseconds))
        forwardedWords = Self.words(command, arguments, with: task.index, on: node)
        guard Self.needsDocuments(command, arguments) else { return }
        let keyspaces = task.index.keyspaces(in: node.cluster.keyspaces.map)
        guard keyspaces.allSatisfy(\.isOpen) else { throw .keyspaceNotOpen }
        guard keyspaces.count == (session.strong.gathered?.count ?? 0) else {
            throw session.strong.gathered == nil ? .crossKeyspace : .indexHasChanged
        }
    }

    public static func == (left: IndexCall, right: IndexCall) -> Bool { left === right }

    /// False for FT.DROPINDEX without DD, which therefore works while a keyspace has no quorum.
    public static func needsDocuments(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        !command.pointee.flags.mayWrite || arguments.count > 2 && arguments.isWord(2, "dd")
    }

    /// The words to send to a strong keyspace for any command. An index command carries the index's definition.
    public static func words(
        of command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, on node: Node
    ) -> [[UInt8]] {
        guard command.pointee.reach == .index else { return arguments.words }
        return words(command, arguments, with: node.indexes.index(arguments[1], for: session), on: node)
    }

    private static func words(
        _ command: Command.Reference, _ arguments: Arguments, with index: StoredIndex?, on node: Node
    )
        -> [[UInt8]]
    {
        var words = arguments.words
        words[1] = index?.bytes ?? []
        switch IndexTask.Kind(command) {
        case .query, .spelling: words.insert(contentsOf: node.queryDefaults, at: 3)
        case .census, .drop, .tagValues: break
        }
        return words
    }

    /// A walk that does the work of `merge` in slices, for long replies. Nil if a reply is an error, or all are short.
    public func walk(merging replies: [ByteView]) -> Walk? {
        guard !task.removesDefinition, replies.reduce(0, { $0 + $1.count }) > 16 << 10,
            replies.allSatisfy({ $0.raw.first == UInt8(ascii: "$") })
        else { return nil }
        return IndexWalk(concluding: task, findings: replies)
    }

    /// Builds the reply to the client from the replies of all homes and keyspaces, none of which may be an error.
    public func merge(_ replies: [ByteView], randomWord: UInt64) -> [UInt8] {
        var reply = ReplyWriter()
        reply.protocolVersion = task.setting.protocolVersion
        do {
            for part in replies { try task.addFindings(inReply: part) }
            try task.writeReply(to: &reply, randomWord: randomWord)
        } catch { error.text.withView { reply.error($0) } }
        return reply.takeAll()
    }
}

extension CommandError {
    public static let indexExists = CommandError.fixed("Index already exists")
    static let indexHasChanged = CommandError.fixed(
        "TRYAGAIN The index or the place of its keys changed during the command")
}
