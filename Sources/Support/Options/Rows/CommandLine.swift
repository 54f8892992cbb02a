/// The command line as tables of subcommands, verbs and flags. They drive `ParsedArguments`, help, completions and the
/// manual.
///
/// To add a tool, in one commit:
/// - Define a `Subcommand` with flags, examples and `manual` in a file beside the tool, and list it in
///   `Subcommand.all`. `isHidden: true` hides an unfinished subcommand or verb.
/// - Add a case for its name to Sources/a2/main.swift, and remove `isHidden`.
/// - Run `A2_REWRITE=1 .ci/full --filter CommandLine` to write completions and pages.
///
/// The tool reads `arguments.verb?.name`, `arguments.operands`, `arguments.has("json")`, `arguments.value("uri")`,
/// `try arguments.integer("port", in: 1...65535) ?? 6379`; a UsageError it throws or passes on ends as
/// ExitStatus.usage.

/// A flag of one subcommand that is not an option of the server.
public struct CommandFlag: Sendable {
    /// Without the dashes.
    public let name: String
    /// The short spelling: "p" for `-p`.
    public let letter: Character?
    /// The value's placeholder in help, such as PORT; nil for a switch. FILE and DIR complete as paths.
    public let value: String?
    /// The words a value may be, for completion and for `ParsedArguments.choice`.
    public let words: [String]
    /// Whether each value counts; otherwise the last one given wins, as in Redis' tools.
    public let isRepeatable: Bool
    /// Alternative long names from Redis' tools.
    public let aliases: [String]
    /// The name in an earlier release, which gets an error that names this one.
    public let formerName: String?
    /// The flag's heading in help.
    public let section: String
    public let summary: String
    /// Advice for the error when the value is missing, for a letter that takes no value in another program.
    private(set) var adviceWithoutValue: String?

    public init(
        _ name: String, letter: Character? = nil, value: String? = nil, words: [String] = [],
        isRepeatable: Bool = false, aliases: [String] = [], formerly formerName: String? = nil,
        section: String = "Flags", _ summary: String
    ) {
        self.name = name
        self.letter = letter
        self.value = value ?? (words.isEmpty ? nil : words.joined(separator: "|"))
        self.words = words
        self.isRepeatable = isRepeatable
        self.aliases = aliases
        self.formerName = formerName
        self.section = section
        self.summary = summary
    }

    /// `-p, --port PORT`.
    public var spelling: String {
        (letter.map { "-\($0), " } ?? "") + "--" + name + (value.map { " " + $0 } ?? "")
    }

    public func withoutValue(advise text: String) -> CommandFlag {
        var flag = self
        flag.adviceWithoutValue = text
        return flag
    }
}

/// The parts of a tool's manual page other than its flags.
public struct ManualNotes: Sendable {
    /// Overrides and additions to `ExitStatus.meanings`.
    public let exitStatuses: [(status: Int32, meaning: String)]
    public let environment: [(name: String, meaning: String)]
    public let files: [(path: String, meaning: String)]
    /// Pages besides those of a2, as "redis-cli(1)".
    public let seeAlso: [String]
    /// Paragraphs under headings of their own, after the flags.
    public let sections: [(heading: String, paragraphs: [String])]

    public init(
        exitStatuses: [(status: Int32, meaning: String)] = [], environment: [(name: String, meaning: String)] = [],
        files: [(path: String, meaning: String)] = [], seeAlso: [String] = [],
        sections: [(heading: String, paragraphs: [String])] = []
    ) {
        self.exitStatuses = exitStatuses
        self.environment = environment
        self.files = files
        self.seeAlso = seeAlso
        self.sections = sections
    }
}

/// A subcommand, or one of its verbs.
public struct Subcommand: Sendable {
    public let name: String
    public let summary: String
    /// Operands as help shows them; FILE and DIR are completed as such.
    public let operands: String
    public let operandsMin: Int
    /// `.max` for any number.
    public let operandsMax: Int
    /// The words an operand may be, for completion.
    public let operandWords: [String]
    /// With verbs, these are common to all verbs.
    public let flags: [CommandFlag]
    public let verbs: [Subcommand]
    /// The verb to use if none is given.
    public let defaultVerb: String?
    /// Whether all that follows the first operand is an operand, as in `a2 console SET key -1`.
    public let stopsAtOperand: Bool
    /// Whether the options of the server are flags of it.
    public let takesOptions: Bool
    public let isHidden: Bool
    public let description: String
    public let examples: [(command: String, meaning: String)]
    public let manual: ManualNotes
    /// For a verb, the name of its subcommand, whose flags are in `inheritedFlags`; nil for a subcommand.
    public private(set) var parentName: String?
    private var inheritedFlags: [CommandFlag] = []

    public init(
        _ name: String, _ summary: String, operands: String = "", operandsMin: Int = 0, operandsMax: Int = 0,
        operandWords: [String] = [], flags: [CommandFlag] = [], verbs: [Subcommand] = [], defaultVerb: String? = nil,
        stopsAtOperand: Bool = false, takesOptions: Bool = false, isHidden: Bool = false, description: String = "",
        examples: [(command: String, meaning: String)] = [], manual: ManualNotes = ManualNotes()
    ) {
        self.name = name
        self.summary = summary
        self.operands = operands
        self.operandsMin = operandsMin
        self.operandsMax = operandsMax
        self.operandWords = operandWords
        self.flags = flags
        self.verbs = verbs.map { verb in
            var verb = verb
            verb.parentName = name
            verb.inheritedFlags = flags
            return verb
        }
        self.defaultVerb = defaultVerb
        self.stopsAtOperand = stopsAtOperand
        self.takesOptions = takesOptions
        self.isHidden = isHidden
        self.description = description
        self.examples = examples
        self.manual = manual
    }

    public func verb(named name: String) -> Subcommand? { verbs.first { $0.name == name } }

    public var visibleVerbs: [Subcommand] { verbs.filter { !$0.isHidden } }

    /// Including inherited flags and --help.
    public var allFlags: [CommandFlag] {
        flags + inheritedFlags + [CommandFlag("help", letter: letterHNamesHost ? nil : "h", "Show help and exit.")]
    }

    /// The words that follow `a2` on the command line, such as `bench converge`.
    public var path: String { (parentName.map { $0 + " " } ?? "") + name }

    /// Whether `-h VALUE` names a host, as in Redis' tools; a `-h` at the very end asks for help all the same.
    public var letterHNamesHost: Bool { (flags + inheritedFlags).contains { $0.letter == "h" } }

    func flag(named name: String) -> CommandFlag? { allFlags.first { $0.name == name || $0.aliases.contains(name) } }

    func flag(letter: Character) -> CommandFlag? { allFlags.first { $0.letter == letter } }
}
