/// The column of a row that tells which cells a call relies on having to itself. Both the detection of conflicts and
/// the check of a migration read it.
import A2Base

public enum ClaimRule: Equatable, Sendable {
    /// The command reads or writes no value, such as TTL and EXPIRE.
    case none

    /// In a script or transaction, a later write of the key claims the cells that it changes.
    case readsKey
    /// The same for the elements that follow the key.
    case readsElements
    /// A later write claims a missing key as a whole, and otherwise the cells that it removes.
    case readsPresence

    /// Claims only the cells that its script or transaction has read.
    case writes
    /// The same for a command by which a worker may take a job that it has listed earlier.
    case removesElements
    /// The same for a counter. A key that the client has just created is then no lock.
    case increments

    /// Claims the cells that it removes, and the entries of a stream that it delivers.
    case takes
    /// Writes only cells that are missing.
    case createsCells
    case createsKey
    /// Returns or compares the value that it replaces.
    case replaces
    /// The options follow the last key and this number of further arguments.
    case byOption(after: Int)

    public var reads: Bool { self == .readsKey || self == .readsElements || self == .readsPresence }
    public var writes: Bool { self != .none && !reads }

    init(implying flags: CommandFlags, keys: [KeySpec]) {
        if keys.isEmpty || flags.contains(.runsScript) {
            self = .none
        } else if flags.contains(.write) {
            self = .writes
        } else {
            self = flags.contains(.readOnly) && keys[0].use == .read ? .readsKey : .none
        }
    }

    /// A call with fewer arguments claims nothing outside a script or transaction.
    func argumentCountMin(firstKey: Int) -> Int {
        switch self {
        case .none, .readsKey, .readsElements, .readsPresence, .writes, .removesElements: .max
        case .increments, .takes, .createsCells, .createsKey, .replaces: 0
        case .byOption(let count): firstKey + count + 2
        }
    }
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
