/// How a node was started: its settings, and their sources for reloading and rewriting them.
import A2OS
import A2Options

public struct Launch: Sendable {
    public internal(set) var settings: Settings
    /// Warnings about ignored option names, to be logged.
    public let warnings: [String]
    /// Notes on what the options of earlier systems mean to a2, to be logged.
    public let notes: [String]
    /// The file read, nil when there was none.
    public let configurationPath: String?
    private let flags: [FlagValue]
    private let directives: [RedisConfiguration.Line]
    private let environment: [String: String]

    /// Loads the settings from the flags, the environment and a configuration file. The file is the one that a flag or
    /// a variable names, or else the first of the usual ones that exists.
    public init(flags: [FlagValue], directives: [RedisConfiguration.Line] = [], environment: [String: String])
        throws(SettingsError)
    {
        let named = flags.last { $0.option == .config }?.value
        let candidates = ConfigurationFile.candidates(flag: named, environment: environment)
        var file: ConfigurationFile?
        for path in candidates.paths where file == nil {
            file = try Self.read(path, mustExist: candidates.mustExist)
        }
        let redisFile = file?.isOfRedis == true ? file : nil
        var loaded = try Settings.load(flags: flags, environment: environment, file: redisFile == nil ? file : nil)
        let lines = try redisFile.map { (file) throws(SettingsError) in try RedisFileReader.lines(of: file) }
        loaded.notes += try RedisConfiguration(file: lines, flags: directives).apply(to: &loaded.settings)
        self.directives = directives
        settings = loaded.settings
        warnings = loaded.warnings
        notes = loaded.notes
        configurationPath = file?.path
        self.flags = flags
        self.environment = environment
    }

    static func read(_ path: String, mustExist: Bool) throws(SettingsError) -> ConfigurationFile? {
        let contents: [UInt8]
        do { contents = try Files.read(path) } catch {
            // No such file, or a directory that cannot hold one.
            if !mustExist, error.errno == 2 || error.errno == 20 { return nil }
            throw SettingsError(place: path, message: "cannot be read: \(error.reason)")
        }
        guard let text = String(validating: contents, as: UTF8.self) else {
            throw SettingsError(place: path, message: "is not UTF-8")
        }
        return ConfigurationFile(path: path, text: text, readYAML: YAMLReader.members)
    }

    /// Whether TIER_SPILLS_ALL is set in a debug build, for tests of the tier; see `ColdStore.spillsAll`.
    public var spillsAll: Bool {
        #if DEBUG
            environment["TIER_SPILLS_ALL"] != nil
        #else
            false
        #endif
    }

    /// Reads the same sources again, for SIGHUP.
    public func reloaded() throws(SettingsError) -> Launch {
        try Launch(flags: flags, directives: directives, environment: environment)
    }

    /// The password clients must give, nil for none: requirepass, or the first line of password-file.
    public func password() throws(SettingsError) -> String? {
        let given = settings.text(.requirepass)
        if !given.isEmpty { return given }
        let path = settings.text(.passwordFile)
        guard !path.isEmpty, let file = try Self.read(path, mustExist: true) else { return nil }
        // Use bytes, because Swift treats CR LF as one character.
        let line = file.text.utf8.prefix { $0 != UInt8(ascii: "\n") }
        let password = line.last == UInt8(ascii: "\r") ? line.dropLast() : line
        if password.isEmpty { throw SettingsError(place: path, message: "its first line must be a password") }
        return String(password)
    }

    /// CONFIG REWRITE: writes `settings` back to the file that was read. A new password goes to password-file if there
    /// is one, because the tools on this machine read it there.
    public func rewriteConfiguration(with settings: Settings) throws(SettingsError) {
        guard let path = configurationPath, let file = try Self.read(path, mustExist: true) else {
            throw SettingsError(place: "CONFIG REWRITE", message: "The server is running without a config file")
        }
        let passwordPath = settings.text(.passwordFile)
        let changesPasswordFile = !passwordPath.isEmpty && settings.source(of: .requirepass) == .configSet
        var written = settings
        // A requirepass that is configured already overrides password-file, so it has to change too.
        if changesPasswordFile, self.settings.text(.requirepass).isEmpty {
            written.set(.requirepass, .text(""), from: .standard)
        }
        let text = try file.rewritten(with: written)
        if changesPasswordFile { try Self.write(password: settings.text(.requirepass), to: passwordPath) }
        try Self.write(text, to: path, isSecret: written.hasChangedSecret)
    }

    private static func write(password: String, to path: String) throws(SettingsError) {
        guard !password.isEmpty, !password.utf8.contains(where: "\r\n".utf8.contains) else {
            throw SettingsError(
                place: path,
                message: "cannot hold an empty password or a line break: set another password, or remove password-file")
        }
        // The file may be a read-only mount that has the new password already.
        if (try? Files.firstLine(of: path)) == password { return }
        try write(password + "\n", to: path, isSecret: true)
    }

    private static func write(_ text: String, to path: String, isSecret: Bool) throws(SettingsError) {
        do { try Files.replace(path, with: Array(text.utf8), isSecret: isSecret) } catch {
            throw SettingsError(place: path, message: "cannot be written: \(error.reason)")
        }
    }
}
