/// The files of a new node: its configuration, the cluster's secrets and its own certificate.
import A2Base
import A2OS
import A2Options
import A2PeerWire
import A2RESPClient
import A2TLS
import A2ToolSupport

struct NodeSetup {
    let configurationPath: String
    private(set) var settings: Settings
    /// The seed of this node's `KeyPair`.
    private let keySeed = Entropy.bytes(32)
    private let directory: String
    private let stateDirectory: String

    private static let fileNames = ClusterFile.allCases.map(\.rawValue) + ["peer.key", "node.crt", "node.key"]
    private static let ownedOptions: [Option] = [
        .requirepass, .peerSecretFile, .peerKeyFile, .tlsCertFile, .tlsKeyFile,
    ]
    static let logName = "a2.log"
    private static let metricsPortDefault = 9121
    private static let source = OptionSource.flag("a2 cluster")

    /// Checks everything that can be checked without the cluster, so that a mistake does not use up a token.
    init(_ tool: Tool, mayHaveData: Bool) throws {
        let environment = Environment.all
        (configurationPath, stateDirectory) = try Self.places(configuration: tool.arguments.configurationPath)
        directory = Files.directory(of: configurationPath)
        if let flag = tool.arguments.options.first(where: { $0.option.map(Self.ownedOptions.contains) == true }) {
            throw tool.arguments.usage("\(flag.spelling): this command creates the secrets and certificates itself")
        }
        do {
            settings = try Settings.load(flags: tool.arguments.options, environment: environment, file: nil).settings
        } catch { throw UsageError(error.description) }
        if let row = OptionTable.rows.first(where: { $0.isSecret && settings[$0.option] != $0.defaultValue }) {
            throw UsageError(
                "\(settings.source(of: row.option)): every user may read the new a2.toml, so it gets no password. Use "
                    + "--no-start, then add \(row.name) to the file and restrict its permissions")
        }
        // There is no plaintext port, so --port means the one for TLS.
        if case .flag = settings.source(of: .port), settings.integer(.port) != 0 { set(.tlsPort, settings[.port]) }
        if settings.integer(.tlsPort) == 0 { set(.tlsPort, .integer(Int(Endpoint.portDefault))) }
        set(.port, .integer(0))
        fill(.bind, .list(["*", "-::*"]))
        openMetricsPort()
        // Setting an HTTP address is no consent to passwords in plain text, so that port takes no commands by default.
        if settings.source(of: .httpTLS) == .standard { fill(.httpCommands, .flag(false)) }
        do { try settings.requireChoiceOfEncryption() } catch { throw UsageError(error.description) }
        fill(.dataDir, .text(stateDirectory + "/a2-data"))
        for row in OptionTable.rows where row.kind == .path && !settings.text(row.option).isEmpty {
            set(row.option, .text(Self.absolute(settings.text(row.option))))
        }
        let isAddress = { (text: String) in
            text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-:".contains($0)) }
        }
        if let bad = tool.arguments.list("address").first(where: {
            !isAddress($0) || $0.count(where: ":".contains) == 1
        }) {
            throw tool.arguments.usage("--address takes a host name or an IP address without a port, not '\(bad)'")
        }
        if !tool.has("force") { try refuseEarlierNode() }
        if !mayHaveData { try refuseData() }
        try checkPorts()
        try checkDirectories()
    }

    static func check(name: String) throws(UsageError) {
        let isPlain = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
        guard isPlain, name.first?.isLetter == true, name.count <= 63,
            !["all", "localhost", NamedNodes.defaultName].contains(name)
        else { throw UsageError("'\(name)' cannot name a node: use a letter, then letters, digits, '-', '_' or '.'") }
    }

    // MARK: Places

    /// The path of the configuration file, which is where `a2 serve` looks for it, and the directory for the data and
    /// the log.
    static func places(configuration flag: String?) throws -> (configurationPath: String, stateDirectory: String) {
        let environment = Environment.all
        let (paths, isNamed) = ConfigurationFile.candidates(flag: flag, environment: environment)
        if isNamed { return (absolute(paths[0]), Files.directory(of: absolute(paths[0]))) }
        let hasOwn = !(environment["XDG_CONFIG_HOME"] ?? "").isEmpty || Files.permissions(paths[0]) != nil
        if paths.count == 1 || ProcessFacts.isRoot && !hasOwn { return (paths[paths.count - 1], "/var/lib/a2") }
        let data = environment["XDG_DATA_HOME"].flatMap { $0.isEmpty ? nil : $0 }
        return (absolute(paths[0]), absolute(data ?? (environment["HOME"] ?? ".") + "/.local/share") + "/a2")
    }

    static func absolute(_ path: String) -> String {
        guard !path.hasPrefix("/"), let current = ProcessFacts.workingDirectory else { return path }
        return current + "/" + path
    }

    var node: BackgroundNode {
        BackgroundNode(
            configurationPath: configurationPath, settings: settings, outputPath: stateDirectory + "/" + Self.logName)
    }

    func path(_ name: String) -> String { directory + "/" + name }

    // MARK: Checks

    private func refuseEarlierNode() throws {
        var taken = Self.fileNames.map(path).filter { Files.permissions($0) != nil }
        // A package installs a file that has only comments.
        if let contents = try? Files.read(configurationPath),
            (try? TOMLDocument.read(String(decoding: contents, as: UTF8.self)))?.members.isEmpty != true
        {
            taken.insert(configurationPath, at: 0)
        }
        guard let first = taken.first else { return }
        throw ToolFailure.refused(
            "\(first) exists already. 'a2 restart' starts the node that it describes; --force replaces it, and "
                + "--config DIR/a2.toml sets up a second node")
    }

    private func refuseData() throws {
        var error: Int32 = 0
        let names = RawFile.list(settings.text(.dataDir), error: &error) ?? []
        guard names.contains(where: { $0 != "lost+found" }) else { return }
        throw ToolFailure.refused("\(settings.text(.dataDir)) is not empty: move it away, or choose another --data-dir")
    }

    private func checkPorts() throws {
        guard settings.integer(.peerPort) != 0, settings.integer(.peerPort) != settings.integer(.tlsPort) else {
            throw UsageError("--peer-port must be a fixed port other than that of the clients")
        }
        var wanted = [(Option.tlsPort, "--port"), (.peerPort, "--peer-port")].flatMap { option, flag in
            settings.list(.bind).map { ($0, UInt16(settings.integer(option)), flag) }
        }
        if let metricsEndpoint { wanted.append((metricsEndpoint.host, metricsEndpoint.port, "--http")) }
        for (address, port, flag) in wanted {
            do throws(SystemError) {
                try Socket.listen(binding: address, port: port, backlog: 1).map(Socket.close)
            } catch { throw ToolFailure.unreachable("\(error); choose another port with \(flag)") }
        }
    }

    private func checkDirectories() throws(SystemError) {
        let probe = "/.a2-setup-\(ProcessFacts.id)"
        let data = settings.text(.dataDir)
        for place in [directory, stateDirectory, Files.permissions(data) == nil ? Files.directory(of: data) : data] {
            try Files.create(place + probe, [], permissions: 0o600)
            _ = RawFile.remove(place + probe)
        }
    }

    // MARK: Settings

    mutating func set(_ option: Option, _ value: OptionValue) { settings.set(option, value, from: Self.source) }

    /// Sets an option unless the operator has.
    mutating func fill(_ option: Option, _ value: OptionValue) {
        if settings.source(of: option) == .standard { set(option, value) }
    }

    /// Sets the HTTP port for metrics unless the operator has. Unless http-tls is on, the port takes no commands by
    /// default, and so no passwords. It is at a fixed offset from the client port, so that several nodes fit on one
    /// machine.
    private mutating func openMetricsPort() {
        guard settings.source(of: .http) == .standard, let host = settings.list(.bind).first?.drop(while: { $0 == "-" })
        else { return }
        let distance = Self.metricsPortDefault - Int(Endpoint.portDefault)
        let clientPort = settings.integer(.tlsPort)
        let port = UInt16(exactly: clientPort + distance) ?? UInt16(clientPort - distance)
        set(
            .http,
            .text(Endpoint(host: host == "*" ? "0.0.0.0" : host == "::*" ? "::" : String(host), port: port).description)
        )
        fill(.httpCommands, settings[.httpTLS])
    }

    var metricsEndpoint: Endpoint? { settings.text(.http).isEmpty ? nil : try? Endpoint(uri: settings.text(.http)) }

    /// The endpoint that the tools use by default with the configuration file that was written.
    func localEndpoint() throws -> Endpoint {
        try NamedNodes.load(["A2_CONFIG": configurationPath]).defaultEndpoint()
    }

    // MARK: Writing

    var publicKey: PublicKey { KeyPair(seed: keySeed).publicKey }

    /// `addresses` are the names of this machine; peers use the first.
    mutating func write(_ contents: [ClusterFile: String], addresses: [String]) throws {
        fill(.advertise, .text(Endpoint(host: addresses[0], port: UInt16(settings.integer(.peerPort))).description))
        fill(.peer, .list([settings.text(.advertise)]))
        // A memory-limit implies the largest maxmemory. Without one, the system needs a part of the machine too.
        var sized = settings
        sized.usableMemoryBytes = ProcessFacts.usableMemoryBytes
        let percent = sized.memoryShares.largestMaxmemoryBytes / (sized.memoryShares.processBytes / 100 + 1)
        if settings.integer(.memoryLimit) == 0 { fill(.maxmemory, .text("\(min(max(percent, 10), 70))%")) }
        let files: [(Option, String)] = [
            (.passwordFile, "password"), (.peerSecretFile, "peer-secret"), (.tlsCertFile, "node.crt"),
            (.tlsKeyFile, "node.key"), (.peerKeyFile, "peer.key"),
        ]
        for (option, name) in files { set(option, .text(path(name))) }
        var newFiles = ClusterFile.allCases.compactMap { file in
            contents[file].map { NewFile(path: path(file.rawValue), text: $0, isSecret: file.isSecret) }
        }
        newFiles.append(NewFile(path: path("peer.key"), text: keySeed.hexadecimal + "\n", isSecret: true))
        let advertised = try Endpoint(uri: settings.text(.advertise)).host
        var names: [String] = []
        for name in addresses + [advertised, "localhost", "127.0.0.1", "::1"] where !names.contains(name) {
            names.append(name)
        }
        do {
            let server = try Issuer(pem: contents[.issuer] ?? "").serverFiles(hosts: names)
            newFiles.append(NewFile(path: path("node.key"), text: server.key, isSecret: true))
            newFiles.append(NewFile(path: path("node.crt"), text: server.certificates, isSecret: false))
        } catch { throw ToolFailure.refused(error.description) }
        let text = configuration(localHost: try settings.localHost)
        newFiles.append(NewFile(path: configurationPath, text: text, isSecret: false))
        try install(newFiles)
    }

    private struct NewFile {
        let path: String
        let text: String
        let isSecret: Bool

        var draftPath: String { path + ".setup" }
    }

    /// With --force, the files of the earlier node stay until all new ones are on the disk.
    private func install(_ files: [NewFile]) throws(SystemError) {
        defer { for file in files { _ = RawFile.remove(file.draftPath) } }
        for file in files {
            // An earlier draft would keep its permissions.
            _ = RawFile.remove(file.draftPath)
            let draft = try Files.open(file.draftPath, for: .replace, permissions: file.isSecret ? 0o600 : 0o644)
            try Files.write(Array(file.text.utf8), to: draft.number, named: file.draftPath)
            try StreamFile.sync(draft.number, named: file.draftPath)
        }
        let earlier = Self.fileNames.map(path) + [FoundingMark.path(besideConfiguration: configurationPath)]
        for path in earlier where !files.contains(where: { $0.path == path }) { _ = RawFile.remove(path) }
        for file in files { try StreamFile.rename(file.draftPath, to: file.path) }
        _ = RawFile.syncDirectory(directory)
    }

    private func configuration(localHost: String) -> String {
        var text = "# Written by a2 cluster. See a2.toml(5) for all options.\n"
        for section in OptionTable.sections {
            let rows = OptionTable.rows.filter { row in
                let isChosen = row.option.isChoiceWhenGiven && settings.source(of: row.option) != .standard
                return row.section == section && !row.isCommandLineOnly && !row.isSecret
                    && (isChosen || settings[row.option] != row.defaultValue)
            }
            if rows.isEmpty { continue }
            text += "\n[\(section)]\n" + rows.map { "\($0.name) = \($0.literal(settings[$0.option]))\n" }.joined()
        }
        let local = Endpoint(host: localHost, port: UInt16(settings.integer(.tlsPort)))
        return text + """

            # The tools on this machine use this connection unless they are given another. See: a2 help connections
            [console.nodes.\(NamedNodes.defaultName)]
            uri = "rediss://\(local)"
            cacert = "ca.crt"
            password-file = "password"

            """
    }

    /// Generates the secrets of a new cluster. The private key of the root CA is discarded when this call returns.
    func newSecrets(password: String?) throws(ToolFailure) -> [ClusterFile: String] {
        var keys = NodeKeyList()
        keys.add(publicKey, name: settings.text(.name))
        do throws(TLSFailure) {
            let root = try Issuer(below: nil)
            return [
                .password: (password ?? Entropy.bytes(24).hexadecimal) + "\n",
                .peerSecret: Entropy.bytes(32).hexadecimal + "\n",
                .authority: root.certificate.text, .issuer: try Issuer(below: root).pem, .nodeKeys: keys.text,
            ]
        } catch { throw .refused(error.description) }
    }
}

extension Settings {
    /// Where a tool on the node's own machine reaches it. The node's certificate has this name.
    var localHost: String {
        get throws {
            let servesLoopback = list(.bind).contains { ["*", "0.0.0.0", "127.0.0.1"].contains($0) }
            return servesLoopback ? "127.0.0.1" : try Endpoint(uri: text(.advertise)).host
        }
    }
}
