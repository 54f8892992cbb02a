/// An ACL selector: commands, keys and channels allowed together. One selector must allow the whole call.
import A2Base

public struct Selector: Equatable, Sendable {
    public struct KeyRule: Equatable, Sendable {
        let pattern: [UInt8]
        var use: KeyUse

        static let all = KeyRule(pattern: Selector.everything, use: .both)

        public var text: [UInt8] { (use == .both ? "~" : use == .read ? "%R~" : "%W~").utf8 + pattern }
    }

    public var commands: CommandRights
    public private(set) var keys: [KeyRule] = []
    private(set) var channels: [[UInt8]] = []

    private static let everything = Array("*".utf8)
    private static let synonyms = ["allkeys": "~*", "allchannels": "&*", "allcommands": "+@all", "nocommands": "-@all"]

    init(_ table: CommandTable, allChannels: Bool) {
        commands = CommandRights(table)
        if allChannels { channels = [Self.everything] }
    }

    var hasAllKeys: Bool { keys == [.all] }
    var readsAllKeys: Bool { keys.contains { $0.pattern == Self.everything && $0.use.contains(.read) } }
    var hasAllChannels: Bool { channels == [Self.everything] }
    var allowsEverything: Bool { hasAllKeys && hasAllChannels && !commands.rows.contains(false) }

    public var channelRules: [[UInt8]] { channels.map { "&".utf8 + $0 } }

    var text: [UInt8] {
        let reset = channels == [Self.everything] ? [] : [Array("resetchannels".utf8)]
        return (keys.map(\.text) + reset + channelRules + [Array(commands.text.utf8)]).spaced
    }

    mutating func apply(_ given: [UInt8]) throws(RuleFailure) {
        guard given.isOneWord else { throw .syntax }
        let rule = Self.synonyms[given.folded].map { Array($0.utf8) } ?? given
        switch rule.first.map(Unicode.Scalar.init) {
        case "~", "%": try addKeys(rule)
        case "&":
            let pattern = try Self.checked(pattern: rule.dropFirst())
            if pattern == Self.everything { channels = [] }
            if channels == [Self.everything] { throw .channelAfterAll }
            if !channels.contains(pattern) { channels.append(pattern) }
        case "+", "-": try commands.apply(rule.folded)
        case _ where rule.folded == "resetkeys": keys = []
        case _ where rule.folded == "resetchannels": channels = []
        default: throw rule.folded == "worm" ? .writeOnce : .syntax
        }
    }

    private mutating func addKeys(_ rule: [UInt8]) throws(RuleFailure) {
        let uses: [String: KeyUse] = ["": .both, "%r": .read, "%w": .write, "%rw": .both, "%wr": .both]
        guard let tilde = rule.firstIndex(of: UInt8(ascii: "~")), let use = uses[Array(rule[..<tilde]).folded] else {
            throw rule.folded.hasPrefix("%worm") ? .writeOnce : .syntax
        }
        let new = KeyRule(pattern: try Self.checked(pattern: rule[(tilde + 1)...]), use: use)
        if keys == [.all], new != .all { throw .keyAfterAll }
        if let known = keys.firstIndex(where: { $0.pattern == new.pattern }) {
            keys[known].use.formUnion(use)
        } else {
            keys.append(new)
        }
        if keys.contains(.all) { keys = [.all] }
    }

    private static func checked(pattern: ArraySlice<UInt8>) throws(RuleFailure) -> [UInt8] {
        let pattern = Array(pattern)
        if pattern.withView({ GlobPattern($0).isTooComplex }) { throw .complexPattern }
        return pattern
    }

    // MARK: checking

    func denial(_ command: CommandSpec.Reference, _ arguments: Arguments) -> Denial? {
        guard commands.allows(command, arguments) else { return .command }
        if command.pointee.flags.contains(.readsAllKeys), !readsAllKeys { return .allKeys }
        var denial: Denial?
        command.pointee.forEachKey(arguments) { index, spec in
            if denial == nil, !allows(key: arguments[index], command.pointee.use(of: spec, in: arguments)) {
                denial = .key(index)
            }
        }
        if let denial { return denial }
        if let index = command.pointee.firstPattern(in: arguments), !readsAllKeys {
            return .pattern(index)
        }
        guard command.pointee.flags.contains(.pubsub) else { return nil }
        let name = ByteView(command.pointee.name)
        let isPattern = name == ByteView("PSUBSCRIBE")
        let subscribes = isPattern || name == ByteView("SUBSCRIBE") || name == ByteView("SSUBSCRIBE")
        let end = subscribes ? arguments.count : command.pointee.flags.contains(.mayReplicate) ? 2 : 1
        return (1..<end).first { !allows(channel: arguments[$0], isPattern: isPattern) }.map(Denial.channel)
    }

    func allows(key: ByteView, _ use: KeyUse) -> Bool {
        keys.contains { $0.use.isSuperset(of: use) && Self.matches($0.pattern, key) }
    }

    /// Whether one rule allows this use of every key that begins with `prefix`. The test is conservative: the rule's
    /// pattern must match the prefix and end in a wildcard.
    func allows(keysWithPrefix prefix: ByteView, _ use: KeyUse) -> Bool {
        keys.contains { rule in
            let endsInWildcard =
                rule.pattern.last == UInt8(ascii: "*") && rule.pattern.dropLast().last != UInt8(ascii: "\\")
            // After a bracket the star may be a member of a class.
            return endsInWildcard && !rule.pattern.contains(UInt8(ascii: "[")) && rule.use.isSuperset(of: use)
                && Self.matches(rule.pattern, prefix)
        }
    }

    /// Whether a rule allows the channel. A pattern subscription must equal a rule literally, unless all channels are
    /// allowed.
    func allows(channel: ByteView, isPattern: Bool) -> Bool {
        channels.contains {
            isPattern ? $0 == Self.everything || $0.withView { $0 == channel } : Self.matches($0, channel)
        }
    }

    private static func matches(_ pattern: [UInt8], _ name: ByteView) -> Bool {
        pattern == everything || pattern.withView { GlobPattern($0).matches(name) }
    }
}

/// Rules are bytes: a pattern or a password need not be text.
extension [UInt8] {
    var folded: String { String(decoding: map(asciiLowercased), as: UTF8.self) }

    public var text: String { String(decoding: self, as: UTF8.self) }

    /// Whether these bytes can be written as one word in an ACL file.
    public var isOneWord: Bool { !contains(where: Self.separates) }

    public var words: [[UInt8]] { split(whereSeparator: Self.separates).map(Array.init) }

    private static func separates(_ byte: UInt8) -> Bool { byte == 0 || byte == 32 || 9...13 ~= byte }
}

extension [[UInt8]] {
    public var spaced: [UInt8] { [UInt8](joined(separator: [32])) }
}
