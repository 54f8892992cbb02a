/// Nodes with names: `[console.nodes]` of a2.toml, so that `a2 console nyc` and `@nyc GET k` find them.
///
///     [console.nodes]
///     nyc = "redis://:secret@10.0.0.1:6379"
///     lon = "10.0.0.2"
///     prod = { uri = "10.0.0.3", color = "red" }
import Base
import Client
import OS
import Options

/// A prompt colour, so that production is recognizable before FLUSHALL is typed.
enum NodeColour: String, CaseIterable {
    case red, green, yellow, blue, magenta, cyan

    var escape: String { "\u{1B}[1;\(31 + (Self.allCases.firstIndex(of: self) ?? 0))m" }
}

struct NamedNodes {
    private var colours: [String: NodeColour] = [:]
    private(set) var endpoints: [Endpoint] = []

    var names: [String] { endpoints.compactMap(\.name) }

    func find(_ name: String) -> Endpoint? { endpoints.first { $0.name == name } }

    /// Also matches by address.
    func colour(of endpoint: Endpoint) -> NodeColour? {
        colours[endpoint.label]
            ?? endpoints.filter { $0.description == endpoint.description }.compactMap { colours[$0.label] }.first
    }

    /// Reads the configuration that `a2 serve` would use. An unreadable file is ignored; an invalid one is an error.
    static func load(_ environment: [String: String]) throws(ClientError) -> NamedNodes {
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

    static func read(_ text: String, path: String) throws(ClientError) -> NamedNodes {
        var nodes = NamedNodes()
        let members: [ConfigurationMember]
        do {
            if path.lowercased().hasSuffix(".json") { return nodes }
            members = try TOMLDocument.read(text).members
        } catch { throw .usage("\(path):\(error)") }
        for member in members where member.path.count >= 3 && member.path.starts(with: ["console", "nodes"]) {
            do { try nodes.take(member) } catch { throw .usage("\(path):\(member.line): \(error)") }
        }
        if let name = nodes.colours.keys.sorted().first(where: { nodes.find($0) == nil }) {
            throw .usage("\(path): console.nodes.\(name) has no uri")
        }
        return nodes
    }

    private mutating func take(_ member: ConfigurationMember) throws(ClientError) {
        let place = member.path.joined(separator: ".")
        guard case .text(let text) = member.value else { throw .usage("\(place) is not a string") }
        switch member.path[3...].joined(separator: ".") {
        case "", "uri":
            var endpoint = try Endpoint(uri: text)
            endpoint.name = member.path[2]
            endpoints.append(endpoint)
        case "color":
            guard let colour = NodeColour(rawValue: text) else {
                throw .usage("\(place) is none of " + NodeColour.allCases.map(\.rawValue).joined(separator: ", "))
            }
            colours[member.path[2]] = colour
        default: throw .usage("\(place) is not known: a node has uri and color")
        }
    }
}
