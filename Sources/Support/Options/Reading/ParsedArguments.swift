/// The arguments of `a2`, read by the tables of CommandLine.swift.
///
/// Flags are `--name VALUE`, `--name=VALUE` or `-l VALUE`; `--` ends them. A lone `-` is an operand, and so is a
/// negative number that follows an operand. Of a flag given twice the last value counts, unless it is repeatable.

/// Invalid arguments. The message says how to correct them.
public struct UsageError: Error, Equatable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

public struct ParsedArguments: Sendable {
    public let subcommand: Subcommand
    /// `converge` of `a2 bench converge`; nil where a subcommand has no verbs or help is asked for it as a whole.
    public private(set) var verb: Subcommand?
    /// Options of the server.
    public private(set) var options: [FlagValue] = []
    /// Flags of redis-server that are no options of a2.
    public private(set) var directives: [RedisConfiguration.Line] = []
    /// The names of the subcommand's own flags that were given, with a value or without. Server options are not
    /// included.
    public private(set) var flags: Set<String> = []
    public private(set) var operands: [String] = []
    private var given: [(name: String, value: String)] = []

    /// From the arguments after the subcommand's name.
    public init(_ subcommand: Subcommand, _ words: [String]) throws(UsageError) {
        self.subcommand = subcommand
        var rest = words[...]
        try readVerb(&rest)
        // A first argument that ends in .conf names the configuration file, as it does for redis-server.
        if subcommand.takesOptions, let path = rest.first, path.hasSuffix(".conf"), !path.hasPrefix("-") {
            options.append(FlagValue(option: .config, value: rest.removeFirst(), spelling: "--config"))
        }
        while let argument = rest.popFirst() { try read(argument, &rest) }
        try checkOperands()
    }

    /// The owner of the flags and operands: the verb, or else the subcommand.
    public var invoked: Subcommand { verb ?? subcommand }

    public func has(_ flag: String) -> Bool { flags.contains(flag) }

    /// The last value given; nil without one.
    public func value(_ flag: String) -> String? { given.last { $0.name == flag }?.value }

    /// Every value given, in order.
    public func values(_ flag: String) -> [String] { given.filter { $0.name == flag }.map(\.value) }

    /// The value of --config, if given.
    public var configurationPath: String? { options.last { $0.option == .config }?.value }

    /// A usage error that points to the help.
    public func usage(_ message: String) -> UsageError { UsageError(message + tryHelp) }

    private var tryHelp: String { "\nTry 'a2 help \(invoked.path)'." }

    // MARK: Verbs

    public static func didYouMean(_ word: String, _ known: [String], prefix: String = "") -> String {
        nearestWord(to: word, among: known).map { "; did you mean '\(prefix)\($0)'?" } ?? ""
    }

    /// The first word names the verb. `a2 bench`, `a2 bench --help` and `a2 bench help` show the subcommand's help.
    private mutating func readVerb(_ rest: inout ArraySlice<String>) throws(UsageError) {
        if subcommand.verbs.isEmpty { return }
        if rest.first == "help" {
            flags.insert("help")
            rest = rest.dropFirst()
            if rest.isEmpty { return }
        }
        guard let word = rest.first else {
            flags.insert("help")
            return
        }
        if let named = subcommand.verb(named: word) {
            verb = named
            rest = rest.dropFirst()
        } else if rest.count == 1, word == "--help" || word == "-h" {
            return
        } else {
            let hint = Self.didYouMean(word, subcommand.visibleVerbs.map(\.name))
            guard let name = subcommand.defaultVerb, hint.isEmpty || word.hasPrefix("-") else {
                throw usage("unknown verb '\(word)' of a2 \(subcommand.name)" + hint)
            }
            guard let standing = subcommand.verb(named: name) else { preconditionFailure("no verb \(name)") }
            verb = standing
        }
    }

    // MARK: Flags

    private mutating func read(_ argument: String, _ rest: inout ArraySlice<String>) throws(UsageError) {
        if !operands.isEmpty, invoked.stopsAtOperand || isNegativeNumber(argument) {
            operands.append(argument)
        } else if argument == "--" {
            operands += rest
            rest = []
        } else if argument.hasPrefix("--") {
            try readFlag(argument, &rest)
        } else if argument.hasPrefix("-"), argument != "-" {
            try readLetter(argument, &rest)
        } else {
            operands.append(argument)
        }
    }

    private func isNegativeNumber(_ argument: String) -> Bool {
        guard argument.hasPrefix("-"), Double(argument) != nil, let digit = argument.dropFirst().first else {
            return false
        }
        return (digit.isNumber || digit == ".") && !(argument.count == 2 && invoked.flag(letter: digit) != nil)
    }

    private mutating func readLetter(_ argument: String, _ rest: inout ArraySlice<String>) throws(UsageError) {
        let letters = argument.dropFirst()
        guard let letter = letters.first else { preconditionFailure("a flag without a letter") }
        if letters.count > 1 {
            // -p6379 and -xq are rejected, so that each flag has one unambiguous form.
            guard !isLongName(String(letters)), invoked.flag(letter: letter)?.value != nil else {
                throw unknownFlag(argument)
            }
            throw usage("unknown flag '\(argument)'; did you mean '-\(letter) \(letters.dropFirst())'?")
        }
        if letter == "h", !invoked.letterHNamesHost || rest.isEmpty {
            flags.insert("help")
            return
        }
        if try takeForeign(argument, nil, &rest) { return }
        guard let flag = invoked.flag(letter: letter) else { throw unknownFlag(argument) }
        try take(flag, spelled: argument, nil, &rest)
    }

    private mutating func readFlag(_ argument: String, _ rest: inout ArraySlice<String>) throws(UsageError) {
        let parts = argument.dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let name = String(parts[0])
        let value = parts.count > 1 ? String(parts[1]) : nil
        if let flag = invoked.flag(named: name) { return try take(flag, spelled: "--" + name, value, &rest) }
        if try takeForeign("--" + name, value, &rest) { return }
        if invoked.takesOptions, let row = OptionTable.row(named: name) {
            var text: String
            if let value { text = value } else { text = try nextValue(of: row, &rest) }
            if ["bind", "replicaof", "client-output-buffer-limit"].contains(row.name) {
                text = ([text] + Self.takeWords(&rest)).joined(separator: " ")
            }
            options.append(FlagValue(option: row.option, value: text, spelling: "--" + name))
        } else if invoked.takesOptions, name.hasPrefix("no-"), value == nil,
            let row = OptionTable.row(named: String(name.dropFirst(3))), row.kind == .flag
        {
            options.append(FlagValue(option: row.option, value: "no", spelling: "--" + name))
        } else if invoked.takesOptions, RedisDirective(named: name) != nil {
            let words = value.map { [$0] } ?? Self.takeWords(&rest)
            directives.append(RedisConfiguration.Line(name: name, words: words, source: .flag("--" + name)))
        } else {
            throw unknownFlag("--" + name)
        }
    }

    /// A flag of redis-server takes all words up to the next flag. Some, such as -2 and -::1, begin with a dash.
    private static func takeWords(_ rest: inout ArraySlice<String>) -> [String] {
        let words = rest.prefix {
            !$0.hasPrefix("--") && !($0.count == 2 && $0.first == "-" && $0.last?.isLetter == true)
        }
        rest = rest.dropFirst(words.count)
        return Array(words)
    }

    /// Reads a flag of an earlier system with its value. Returns false, and consumes nothing, for any other flag.
    private mutating func takeForeign(
        _ spelling: String, _ value: String?, _ rest: inout ArraySlice<String>
    ) throws(UsageError) -> Bool {
        guard invoked.path == "serve", let row = ForeignOptionTable.row(spelled: spelling, value: value ?? rest.first)
        else { return false }
        guard let text = value ?? (row.isSwitch ? Self.takeSwitchValue(&rest) : rest.popFirst()) else {
            throw usage("\(spelling) needs a value")
        }
        options.append(FlagValue(option: nil, value: text, spelling: spelling))
        return true
    }

    private mutating func take(
        _ flag: CommandFlag, spelled: String, _ value: String?, _ rest: inout ArraySlice<String>
    ) throws(UsageError) {
        flags.insert(flag.name)
        guard let placeholder = flag.value else {
            if value != nil { throw usage("\(spelled) takes no value") }
            return
        }
        if let value {
            given.append((flag.name, value))
            return
        }
        // A flag in place of a value usually means a missing value. Use '=' to pass it as the value.
        guard let next = rest.first, !isKnownFlag(next) else {
            let meant = rest.first.map { "; if '\($0)' is meant, write --\(flag.name)=\($0)" } ?? ""
            throw usage(
                "\(spelled) needs a value: \(placeholder)" + (flag.adviceWithoutValue.map { "; " + $0 } ?? meant))
        }
        rest = rest.dropFirst()
        given.append((flag.name, next))
    }

    private func isKnownFlag(_ word: String) -> Bool {
        if word.hasPrefix("--") { return invoked.flag(named: String(word.dropFirst(2))) != nil }
        guard word.hasPrefix("-"), word.count == 2, let letter = word.last, !letter.isNumber else { return false }
        return invoked.flag(letter: letter) != nil
    }

    /// The next argument; a yes-or-no option may omit its value.
    private func nextValue(of row: OptionRow, _ rest: inout ArraySlice<String>) throws(UsageError) -> String {
        if row.kind == .flag { return Self.takeSwitchValue(&rest) }
        guard let next = rest.popFirst() else { throw usage("--\(row.name) needs a value: \(row.kind.placeholder)") }
        return next
    }

    private static func takeSwitchValue(_ rest: inout ArraySlice<String>) -> String {
        guard let next = rest.first, ["yes", "no", "true", "false"].contains(next.lowercased()) else { return "yes" }
        return rest.removeFirst()
    }

    private func unknownFlag(_ argument: String) -> UsageError {
        if let successor = invoked.allFlags.first(where: { $0.formerName.map { "--" + $0 } == argument }) {
            return usage("\(argument) is now --\(successor.name)")
        }
        if argument == "--depth", invoked.name == "digest" {
            return usage("--depth is gone, because the comparison always lists the keys that differ")
        }
        var hint = ""
        if argument.hasPrefix("--") {
            var known = invoked.allFlags.flatMap { [$0.name] + $0.aliases }
            if invoked.takesOptions { known += OptionTable.rows.map(\.name) }
            hint = Self.didYouMean(String(argument.dropFirst(2)), known, prefix: "--")
        } else if isLongName(String(argument.dropFirst())) {
            hint = "; did you mean '-\(argument)'?"
        }
        return usage("unknown flag '\(argument)'" + hint)
    }

    private func isLongName(_ name: String) -> Bool {
        invoked.flag(named: name) != nil || invoked.takesOptions && OptionTable.row(named: name) != nil
    }

    private func checkOperands() throws(UsageError) {
        if has("help") { return }
        if operands.count > invoked.operandsMax {
            throw usage("unexpected argument '\(operands[invoked.operandsMax])'")
        }
        if operands.count < invoked.operandsMin { throw usage("\(invoked.path) needs \(invoked.operands)") }
    }
}
