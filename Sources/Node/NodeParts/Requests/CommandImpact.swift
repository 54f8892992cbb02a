/// The column of the command table for a command's effects. The audit log, and the console's read-only mode and
/// confirmations, follow from it.
///
/// A row may omit it only if its flags leave no doubt; see `CommandImpact.init(implying:)`.
import A2Base

public enum CommandImpact: Sendable {
    /// Changes nothing but the state of its own connection.
    case reads
    /// Reads, but is audited, because it shows what other clients do.
    case observes
    /// Reads, unless the call has this word: then it administers.
    case readsUnless(StaticString)
    /// Changes keys, or other state that applications change all the time.
    case writes
    /// Changes the server or the cluster.
    case administers
    /// Like `administers`, but hard to undo, unless the call has one of the words in `unless`. The text describes the
    /// danger, and is worded to follow the command's name in a sentence.
    case endangers(StaticString, unless: [StaticString] = [])

    init?(implying flags: CommandFlags, hasKeys: Bool) {
        if flags.contains(.write) {
            guard hasKeys else { return nil }
            self = .writes
        } else {
            guard !flags.isDisjoint(with: [.readOnly, .informative]) else { return nil }
            self = .reads
        }
    }

    /// The impact of one call. `hasWord` tests the arguments after the name, and ignores their case.
    public func ofCall(hasWord: (StaticString) -> Bool) -> CommandImpact {
        switch self {
        case .readsUnless(let word): hasWord(word) ? .administers : .reads
        case .endangers(_, let words) where words.contains(where: hasWord): .administers
        case .reads, .observes, .writes, .administers, .endangers: self
        }
    }

    public var onlyReads: Bool {
        switch self {
        case .reads, .observes: true
        case .readsUnless, .writes, .administers, .endangers: false
        }
    }

    public var isAudited: Bool {
        switch self {
        case .reads, .writes: false
        case .observes, .readsUnless, .administers, .endangers: true
        }
    }
}
