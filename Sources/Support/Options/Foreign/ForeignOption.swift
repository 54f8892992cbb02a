/// An option of one of the systems that a2 replaces, and what it means to a2. The rows are in `ForeignOptionTable`.

public struct ForeignOption: Sendable {
    /// An option of a2 with its value in flag syntax.
    typealias Assignment = (option: Option, text: String)

    enum Treatment: Sendable {
        /// `meaning` describes the translation in the manual. The closure throws for a value that is invalid or unsafe.
        case maps(meaning: String, @Sendable (String) throws(ValueError) -> [Assignment])
        /// Depends on other options, so it is translated after all sources have been read.
        case derives(meaning: String, @Sendable (String, Settings) throws(ValueError) -> [Assignment])
        case ignored(reason: String)
        /// Ignored, although the earlier system promised something with it. The log gets a warning.
        case unsupported(reason: String)
    }

    /// Defaults of the earlier system that differ from a2's. They apply to options that no source has set.
    typealias Defaults = @Sendable (Settings) -> [Assignment]

    /// Flags with their dashes, environment variables in capitals, and keys of a file with their tables.
    public let spellings: [String]
    let treatment: Treatment
    /// The flag may omit its value, which then is yes.
    private(set) var isSwitch = false
    /// For a flag that a2 has too: whether a value has the earlier system's form.
    private(set) var claims: (@Sendable (String) -> Bool)?
    private(set) var defaults: Defaults?

    init(_ spellings: String, _ treatment: Treatment) {
        self.spellings = splitWords(spellings)
        self.treatment = treatment
    }

    /// An option that differs from a2's in its name only.
    init(_ spellings: String, is option: Option) {
        self.init(spellings, .maps(meaning: "Sets \(option.name).") { [(option, $0)] })
    }

    init(_ spellings: String, ignored reason: String) { self.init(spellings, .ignored(reason: reason)) }

    func asSwitch() -> ForeignOption {
        var row = self
        row.isSwitch = true
        return row
    }

    func claiming(_ claims: @escaping @Sendable (String) -> Bool) -> ForeignOption {
        var row = self
        row.claims = claims
        return row
    }

    func implying(_ defaults: @escaping Defaults) -> ForeignOption {
        var row = self
        row.defaults = defaults
        return row
    }

    /// For the manual.
    public var summary: String {
        switch treatment {
        case .maps(let meaning, _), .derives(let meaning, _): meaning
        case .ignored(let reason): "Ignored: \(reason)."
        case .unsupported(let reason): "Ignored with a warning: \(reason)."
        }
    }
}

public struct ForeignSystem: Sendable {
    public let name: String
    /// For the manual: the defaults that its options imply, and what else differs.
    public let introduction: String
    public let options: [ForeignOption]
    /// If not empty, the system's variables have common names such as PEERS, and are read only if one of these marker
    /// variables is set too.
    var markers: [String] = []
}

/// HOST:PORT as the earlier systems write it, perhaps as a URL, perhaps without a host.
struct ForeignAddress {
    /// Without brackets.
    let host: String
    let port: Int

    init(_ text: String) throws(ValueError) {
        var rest = text[...]
        // The scheme is ignored: a link is encrypted if and only if there is a peer secret.
        for scheme in ["http://", "https://"] where rest.hasPrefix(scheme) { rest = rest.dropFirst(scheme.count) }
        if rest.hasSuffix("/") { rest = rest.dropLast() }
        guard let colon = rest.lastIndex(of: ":"), let port = integer(String(rest[colon...].dropFirst())),
            0...65535 ~= port, rest.hasPrefix("[") || !rest[..<colon].contains(":")
        else { throw ValueError("expected HOST:PORT") }
        host = rest[..<colon].filter { !"[]".contains($0) }
        self.port = port
    }

    init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    var text: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    var isWildcard: Bool { ["", "0.0.0.0", "::"].contains(host) }

    /// As a listener's host, which must be numeric. Without a host, Go and Rust listen on all addresses.
    var listening: ForeignAddress {
        ForeignAddress(host: ["": "0.0.0.0", "localhost": "127.0.0.1"][host] ?? host, port: port)
    }

    /// For an option that gives only a port: the first address on which the node serves Redis clients.
    init(port text: String, boundAs settings: Settings) throws(ValueError) {
        guard let port = integer(text), 1...65535 ~= port else { throw ValueError("expected a port") }
        let host = String(settings.list(.bind).first?.drop { $0 == "-" } ?? "127.0.0.1")
        self.init(host: ["*": "0.0.0.0", "::*": "::"][host] ?? host, port: port)
    }
}
