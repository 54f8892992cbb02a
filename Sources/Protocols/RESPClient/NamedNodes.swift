/// Named connections: `[console.nodes]` of a2.toml, which every subcommand reads.
///
///     [console.nodes]
///     lon = "10.0.0.2"
///     default = { uri = "rediss://10.0.0.3", cacert = "ca.crt", password-file = "password", color = "red" }
import A2Base
import A2OS
import A2Options

/// A prompt colour, so that production is recognizable before FLUSHALL is typed.
public enum NodeColour: String, CaseIterable, Sendable {
    case red, green, yellow, blue, magenta, cyan

    public var escape: String { "\u{1B}[1;\(31 + (Self.allCases.firstIndex(of: self) ?? 0))m" }
}

public struct NamedNodes: Sendable {
    /// The connection that is used when a command line names no node.
    public static let defaultName = "default"

    private static let keys = [
        "uri", "user", "password-file", "cacert", "cacertdir", "cert", "cert-key", "sni", "insecure", "color",
    ]

    private var colours: [String: NodeColour] = [:]
    /// The error in each connection's definition, by name. It is reported only when that connection is used, since one
    /// file may list the connections of several people.
    private var failures: [String: String] = [:]
    public private(set) var endpoints: [Endpoint] = []

    public init() {}

    public var names: [String] { endpoints.compactMap(\.name) }

    public func find(_ name: String) -> Endpoint? { endpoints.first { $0.name == name } }

    /// The colour of the saved connection with this endpoint's name, or else of one with its address.
    public func colour(of endpoint: Endpoint) -> NodeColour? {
        colours[endpoint.label]
            ?? endpoints.filter { $0.description == endpoint.description }.compactMap { colours[$0.label] }.first
    }

    // MARK: Naming a node

    /// The connection named default, or else this machine's standard port.
    public func defaultEndpoint() throws(ClientError) -> Endpoint {
        guard var endpoint = try usable(Self.defaultName) else { return Endpoint() }
        // Drop the name "default", so that output shows the node's own name or address.
        endpoint.name = nil
        return endpoint
    }

    /// The syntax of a node in every subcommand: a named connection, a member of the default connection's cluster, an
    /// address or a URI.
    public func resolve(_ text: String) throws(ClientError) -> Endpoint {
        if let named = try usable(text) { return named }
        if let member = member(named: text) { return member }
        return try Endpoint(uri: text)
    }

    /// The server that -h and -p name. If a saved connection has that address, its login and TLS settings are used.
    public func endpoint(host: String?, port: UInt16?) throws(ClientError) -> Endpoint {
        let given = Endpoint(host: host ?? "127.0.0.1", port: port ?? Endpoint.portDefault)
        let hosts = host.map { [$0] } ?? ["127.0.0.1", "localhost", "::1"]
        let saved = endpoints.first { $0.socketPath == nil && $0.port == given.port && hosts.contains($0.host) }
        guard var found = try saved?.name.flatMap(usable) else { return given }
        found.database = 0
        return found
    }

    private func usable(_ name: String) throws(ClientError) -> Endpoint? {
        if let failure = failures[name] { throw .usage(failure) }
        return find(name)
    }

    public func member(named name: String) -> Endpoint? {
        guard !Endpoint.isAddress(name), name != "localhost", var known = try? usable(Self.defaultName),
            let connection = try? Connection(known, timeoutMilliseconds: 2000),
            let info = (try? connection.call("INFO", "a2"))?.text
        else { return nil }
        if InfoText(info)["a2_name"] != name {
            let peer = try? connection.peers(timeoutMilliseconds: 2000).last { $0.name == name }
            guard let sibling = peer.flatMap({ known.sibling($0.clientAddress) }) else { return nil }
            known = sibling
        }
        known.name = name
        return known
    }

    // MARK: Reading

    /// Reads the configuration that `a2 serve` would use. An unreadable file is ignored, unless A2_CONFIG names it. An
    /// invalid file is an error.
    public static func load(_ environment: [String: String] = Environment.all) throws(ClientError) -> NamedNodes {
        let (paths, mustExist) = ConfigurationFile.candidates(flag: nil, environment: environment)
        for path in paths {
            let contents: [UInt8]
            do { contents = try Files.read(path) } catch {
                if mustExist { throw .usage("A2_CONFIG: \(error)") }
                continue
            }
            return try read(String(decoding: contents, as: UTF8.self), path: path)
        }
        return NamedNodes()
    }

    public static func read(_ text: String, path: String) throws(ClientError) -> NamedNodes {
        var nodes = NamedNodes()
        if [".json", ".yaml", ".yml", ".conf"].contains(where: path.lowercased().hasSuffix) { return nodes }
        var members: [ConfigurationMember]
        do { members = try TOMLDocument.read(text).members } catch { throw .usage("\(path):\(error)") }
        members.removeAll { $0.path.count < 3 || !$0.path.starts(with: ["console", "nodes"]) }
        for first in members where nodes.find(first.path[2]) == nil {
            var fields: [String: String] = [:]
            for member in members where member.path[2] == first.path[2] {
                do { try take(member, into: &fields) } catch { throw .usage("\(path):\(member.line): \(error)") }
            }
            do { try nodes.add(first.path[2], fields, file: path) } catch {
                throw .usage("\(path):\(first.line): \(error)")
            }
        }
        return nodes
    }

    private static func take(_ member: ConfigurationMember, into fields: inout [String: String]) throws(ClientError) {
        let place = member.path.joined(separator: ".")
        let key = member.path.count == 3 ? "uri" : member.path[3...].joined(separator: ".")
        guard keys.contains(key) else {
            throw .usage("\(place) is not known: a node has " + keys.joined(separator: ", "))
        }
        switch (key, member.value) {
        case ("insecure", .boolean(let isOn)): fields[key] = isOn ? "yes" : nil
        case ("insecure", _): throw .usage("\(place) is neither true nor false")
        // Reject an empty value, which would select a default that verifies less, or verifies something else.
        case (_, .text("")): throw .usage("\(place) is empty")
        case (_, .text(let text)): fields[key] = text
        default: throw .usage("\(place) is not a string")
        }
    }

    private mutating func add(_ name: String, _ fields: [String: String], file: String) throws(ClientError) {
        let place = "console.nodes.\(name)"
        guard let uri = fields["uri"] else { throw .usage("\(place) has no uri") }
        var endpoint = try Endpoint(uri: uri)
        endpoint.name = name
        endpoint.user = fields["user"] ?? endpoint.user
        func path(_ key: String) -> String? {
            fields[key].map { $0.hasPrefix("/") ? $0 : Files.directory(of: file) + "/" + $0 }
        }
        if let passwordPath = path("password-file") {
            do { endpoint.password = try Files.firstLine(of: passwordPath) } catch {
                failures[name] = "connection '\(name)' of \(file): \(error)"
            }
        }
        if SharedFlags.encryption().contains(where: { fields[$0.name] != nil }) {
            guard endpoint.scheme != .plain else {
                throw .usage("\(place) has TLS settings: write rediss:// in its uri")
            }
            endpoint.scheme = .encrypted
            endpoint.security = ClientSecurity.Settings(
                isInsecure: fields["insecure"] != nil, serverName: fields["sni"], path: path)
        }
        if let text = fields["color"] {
            guard let colour = NodeColour(rawValue: text) else {
                throw .usage("\(place).color is none of " + NodeColour.allCases.map(\.rawValue).joined(separator: ", "))
            }
            colours[name] = colour
        }
        endpoints.append(endpoint)
    }
}

extension Endpoint {
    /// Resolves a node as `NamedNodes.resolve` does. An address needs no configuration file.
    public init(node text: String) throws(ClientError) {
        self = Self.isAddress(text) ? try Endpoint(uri: text) : try NamedNodes.load().resolve(text)
    }

    /// Whether the text is a URI or has a port, and so cannot be a name or a command.
    public static func isAddress(_ text: String) -> Bool {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        return parts.count > 1 && (parts[1].hasPrefix("//") || parts.last.flatMap { UInt16($0) } != nil)
    }
}
