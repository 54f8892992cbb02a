/// A user as ACL SETUSER edits it and ACL LIST shows it.
import A2Base

public struct UserRules: Equatable, Sendable {
    var isOn = false
    /// `nopass`.
    public var takesEveryPassword = false
    /// SHA-256 in hexadecimal digits.
    public private(set) var passwords: [[UInt8]] = []
    public var root: Selector
    public var selectors: [Selector] = []

    /// Here and below, `allChannels` is the value of acl-pubsub-default.
    init(_ table: CommandTable, allChannels: Bool) { root = Selector(table, allChannels: allChannels) }

    /// The default user's rules until it is edited.
    static func unrestricted(_ table: CommandTable) -> UserRules {
        var rules = UserRules(table, allChannels: true)
        for rule in Array("on nopass ~* +@all".utf8).words { try? rules.apply(rule, allChannels: true) }
        return rules
    }

    /// A login needs no password.
    public var admitsAll: Bool { isOn && takesEveryPassword }

    static func hash(_ password: ByteView) -> [UInt8] { Array(SHA256.digest(password).hexadecimal.utf8) }

    public var flags: [String] { [isOn ? "on" : "off"] + (takesEveryPassword ? ["nopass"] : []) }

    var selectorRules: [[UInt8]] { selectors.map { "(".utf8 + $0.text + ")".utf8 } }

    public var text: [UInt8] {
        (flags.map { Array($0.utf8) } + passwords.map { "#".utf8 + $0 } + [root.text] + selectorRules).spaced
    }

    /// Joins the words of each parenthesized selector into one rule. A client may send a selector as one word or as
    /// several.
    public static func joiningSelectors(_ words: [[UInt8]]) throws(CommandError) -> [[UInt8]] {
        var rules = [[UInt8]]()
        var rest = words[...]
        while let first = rest.first {
            let end =
                first.first == UInt8(ascii: "(") ? rest.firstIndex { $0.last == UInt8(ascii: ")") } : rest.startIndex
            guard let end else {
                throw .built("ERR Unmatched parenthesis in acl selector starting at '\(first.text)'.")
            }
            rules.append(Array(rest[...end]).spaced)
            rest = rest[(end + 1)...]
        }
        return rules
    }

    mutating func apply(all words: [[UInt8]], allChannels: Bool) throws(CommandError) {
        for rule in try Self.joiningSelectors(words) {
            do { try apply(rule, allChannels: allChannels) } catch {
                throw .built("ERR Error in ACL SETUSER modifier '\(rule.text)': \(error.rawValue)")
            }
        }
    }

    mutating func apply(_ rule: [UInt8], allChannels: Bool) throws(RuleFailure) {
        let operand = Array(rule.dropFirst())
        switch (rule.first.map(Unicode.Scalar.init), rule.folded) {
        case (_, "on"), (_, "off"): isOn = rule.folded == "on"
        case (_, "nopass"), (_, "resetpass"):
            takesEveryPassword = rule.folded == "nopass"
            passwords = []
        case (_, "reset"): self = UserRules(root.commands.table, allChannels: allChannels)
        case (_, "clearselectors"): selectors = []
        // Accept and ignore the sanitize-payload rules, because RESTORE always validates the whole payload.
        case (nil, _), (_, "sanitize-payload"), (_, "skip-sanitize-payload"): break
        case (">", _): add(password: operand.withView(Self.hash))
        case ("#", _): add(password: try Self.checked(operand))
        case ("<", _): try remove(password: operand.withView(Self.hash))
        case ("!", _): try remove(password: Self.checked(operand))
        case ("(", _):
            var selector = Selector(root.commands.table, allChannels: allChannels)
            for word in Array(operand.dropLast()).words {
                // A closing parenthesis would end the selector when the user is read back.
                if word.last == UInt8(ascii: ")") { throw .syntax }
                try selector.apply(word)
            }
            selectors.append(selector)
        default: try root.apply(rule)
        }
    }

    mutating func add(password hash: [UInt8]) {
        takesEveryPassword = false
        if !passwords.contains(hash) { passwords.append(hash) }
    }

    private mutating func remove(password hash: [UInt8]) throws(RuleFailure) {
        guard let index = passwords.firstIndex(of: hash) else { throw .noSuchPassword }
        passwords.remove(at: index)
    }

    private static func checked(_ hash: [UInt8]) throws(RuleFailure) -> [UInt8] {
        guard hash.count == 64, hash.allSatisfy("0123456789abcdef".utf8.contains) else { throw .badHash }
        return hash
    }
}
