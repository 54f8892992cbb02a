/// The column of the command table that tells which cells a call *claims*: those that its client assumes no one else
/// changes concurrently. Both conflict detection and the check before a migration read it.
import A2Base

public enum ClaimRule: Equatable, Sendable {
    /// The command claims nothing itself: it has no keys, runs a script, or touches no value, as EXPIRE does.
    case none

    /// A later write of the key claims all of it in a script, and the cells that it changes in a transaction.
    case readsKey
    /// Like `readsKey`, for a read that returns no value, such as a count. That is weaker evidence of a conditional
    /// update.
    case readsSize
    /// A later write claims the elements that follow the key.
    case readsElements
    /// A later write claims a missing key as a whole, and otherwise the cells that it removes.
    case readsPresence
    /// Like `readsPresence`, for a read of a TTL or a type. These also show whether the key exists, but are weaker
    /// evidence.
    case readsProperty

    /// Claims only the cells that its script or transaction has read.
    case writes
    /// Like `writes`, for a command by which a worker may take a job that it has listed earlier.
    case removesElements
    /// Like `writes`, for a counter. If the client has just created the key, the increment shows that the key is not a
    /// lock.
    case increments

    /// Claims the cells that it removes, and the entries of a stream that it delivers.
    case takes
    /// Writes only cells that are missing.
    case createsCells
    case createsKey
    /// Returns or compares the value that it replaces.
    case replaces
    /// The rule depends on the call's options, which begin after the last key and this number of further arguments.
    case byOption(after: Int)

    public var reads: Bool { readsValue || self == .readsSize || self == .readsProperty }
    public var readsValue: Bool { self == .readsKey || self == .readsElements || self == .readsPresence }
    public var writes: Bool { self != .none && !reads }

    init(implying flags: CommandFlags, keys: [KeySpec]) {
        if keys.isEmpty || flags.contains(.runsScript) {
            self = .none
        } else if flags.contains(.write) {
            self = .writes
        } else if flags.contains(.readOnly) {
            self = keys[0].use == .read ? .readsKey : .readsSize
        } else {
            self = .none
        }
    }

    /// The fewest arguments with which a call can claim a cell outside a script or transaction; the largest integer if
    /// it never does.
    func argumentCountMin(firstKey: Int) -> Int {
        switch self {
        case .none, .readsKey, .readsSize, .readsElements, .readsPresence, .readsProperty, .writes, .removesElements:
            .max
        case .increments, .takes, .createsCells, .createsKey, .replaces: 0
        case .byOption(let count): firstKey + count + 2
        }
    }
}

/// The reads of a running script. Its later writes, to any key, are taken to depend on them.
public enum ScriptReads: Equatable, Sendable {
    case nothing
    /// The script has only read whether one key exists. An increment of that key is then not taken to depend on the
    /// increments of other clients.
    case presence(keyHash: UInt64)
    /// The script has only counted, as one that enforces a limit does.
    case sizes
    case values

    public mutating func add(_ rule: ClaimRule, keyHash: UInt64) {
        if rule == .readsSize, self == .nothing || self == .sizes {
            self = .sizes
            return
        }
        let isPresence = rule == .readsPresence || rule == .readsProperty
        self = isPresence && !influencesWrite(ofKeyHash: keyHash) ? .presence(keyHash: keyHash) : .values
    }

    public func influencesWrite(ofKeyHash hash: UInt64) -> Bool { self != .nothing && self != .presence(keyHash: hash) }
}

extension CommandSpec {
    /// The rule of one call, which is never `byOption`.
    @inline(__always)
    public func claims(in arguments: Arguments) -> ClaimRule {
        guard case .byOption(let count) = claims else { return claims }
        var keyIndex = lastKey
        if !hasSingleKey { forEachKey(arguments) { index, _ in keyIndex = index } }
        return arguments.claims(byOptionsFrom: keyIndex + count + 1)
    }
}

extension Arguments {
    fileprivate func claims(byOptionsFrom start: Int) -> ClaimRule {
        var rule = ClaimRule.writes
        for index in start..<Swift.max(count, start) {
            let word = self[index]
            switch word.count {
            case 2 where word.equalsIgnoringCase("nx"), 3 where word.equalsIgnoringCase("fnx"): return .createsCells
            case 3 where word.equalsIgnoringCase("get"): rule = .replaces
            case 4...5 where word.slice(0, 2).equalsIgnoringCase("if"): return .replaces
            case 6 where word.equalsIgnoringCase("fields"): return rule
            default: break
            }
        }
        return rule
    }
}
