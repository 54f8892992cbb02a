/// Maps an HTTP request to commands, and their replies to a response.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

public struct HTTPRoute {
    /// The login that a route requires. With `permittedUser` the commands run as the client's user, and otherwise as
    /// `UserRegistry.observer`.
    public enum Access { case permittedUser, anyUser, anyone }

    /// The other commands run only if this one succeeds: after a rejected MULTI they would run one by one.
    public var opening: [[UInt8]]?
    public let commands: [[[UInt8]]]
    public var access = Access.permittedUser
    /// The route changes nothing, although the flags of its commands do not say so.
    var onlyReads = false
    public let respond: ([ReplyValue]) -> HTTPResponse

    /// This route with A2.TOKEN appended, so that its response has a session token in the header `field`. A route that
    /// does not run as the client's user is returned unchanged.
    public func returningToken(in field: String) -> HTTPRoute {
        guard access == .permittedUser else { return self }
        return HTTPRoute(opening: opening, commands: commands + [words("A2.TOKEN")]) { replies in
            var response = respond(replies.dropLast())
            if case .bulk(let token) = replies.last { response.token = (field, token.text) }
            return response
        }
    }

    public static func fixed(_ response: HTTPResponse) -> HTTPRoute {
        HTTPRoute(commands: [], access: .anyone) { _ in response }
    }
}

private func words(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }

public enum Gateway {
    public static let commandsAreOff = HTTPResponse(
        .notFound, error: "http-commands is no: this port serves only /metrics, /health and /ready")

    public static func logIn(_ user: [UInt8], _ password: [UInt8]) -> [[UInt8]] { words("AUTH") + [user, password] }

    /// The fields that carry a session token, and the value with which a client asks for its first one.
    public static let tokenFields = [(name: "A2-Token", first: "new"), (name: "Upstash-Sync-Token", first: "")]

    public static func awaitToken(_ token: String) -> [[UInt8]] { words("A2.AWAIT", token, "2000") }

    static func askReadiness(lagMillisecondsMax limit: Int64?) -> [[UInt8]] {
        words("A2.READY") + (limit.map { words("LAG", "\($0)") } ?? [])
    }

    public static func isForMonitoring(_ request: HTTPRequest) -> Bool {
        words("metrics", "health", "healthz", "ready").contains(request.path.first ?? [])
    }

    public static func route(
        _ request: HTTPRequest, isHealthy: @autoclosure () -> Bool, endpoint: @autoclosure () -> FailoverRoutes.Endpoint
    ) throws(HTTPResponse) -> HTTPRoute {
        let reads = request.method == "GET" || request.method == "HEAD"
        guard reads || request.method == "POST" || request.method == "PUT" else {
            throw HTTPResponse(.wrongMethod, error: "use GET, POST or PUT")
        }
        let route = try find(request, reads: reads, isHealthy: isHealthy(), endpoint: endpoint())
        // A link or an image makes a browser send a GET, but it cannot add an Authorization header.
        if reads, request.fields["authorization"] == nil, route.access == .permittedUser, !route.onlyReads,
            !route.commands.allSatisfy(onlyReads)
        {
            throw HTTPResponse(.wrongMethod, error: "a GET without Authorization can only read: use POST")
        }
        return route
    }

    private static func onlyReads(_ command: [[UInt8]]) -> Bool {
        guard let row = command[0].withView({ CommandTable.shared.find($0) }) else { return false }
        let flags = row.pointee.flags
        return flags.contains(.readOnly) && flags.isDisjoint(with: [.admin, .noScript])
            || flags.contains(.informative)
    }

    private static func find(
        _ request: HTTPRequest, reads: Bool, isHealthy: @autoclosure () -> Bool,
        endpoint: @autoclosure () -> FailoverRoutes.Endpoint
    ) throws(HTTPResponse) -> HTTPRoute {
        if request.query.contains(Array("_token".utf8)) {
            throw HTTPResponse(
                .badRequest, error: "a token in a URL can leak into logs: send it in the Authorization header")
        }
        let json = ReplyJSON(usesBase64: request.fields["upstash-encoding"] == "base64")
        let name = String(decoding: request.path.first ?? [], as: UTF8.self)
        switch name {
        case "" where reads: return .fixed(StatusPage.response)
        case "health", "healthz":
            return .fixed(
                isHealthy()
                    ? HTTPResponse(type: "text/plain", "OK".utf8)
                    : HTTPResponse(.unavailable, error: "an event loop is not responding"))
        case "ready": return text("A2.READY", type: "text/plain")
        case "metrics": return text("A2.METRICS", type: "text/plain; version=0.0.4; charset=utf-8")
        case "v1" where request.path == words("v1", "status"):
            return HTTPRoute(commands: [words("INFO"), words("A2.PEERS"), words("A2.HISTORY"), words("A2.HEALTH")]) {
                HTTPResponse(json.outcomes($0))
            }
        case "v1" where reads: return try FailoverRoutes.route(request, endpoint())
        case "stats" where request.path.count == 1: return report(words("INFO"), ServerReports.statistics)
        case "config" where request.path.count == 1 && request.query.isEmpty && request.body.isEmpty:
            return report(words("CONFIG", "GET", "*"), ServerReports.configuration)
        case "api" where request.path.count > 2 && request.path.starts(with: words("api", "kv")):
            return try keyValue(Array(request.path[2...].joined(separator: "/".utf8)), reads ? nil : document(request))
        case "pipeline":
            return HTTPRoute(commands: try list(document(request)).map(command)) { HTTPResponse(json.outcomes($0)) }
        case "multi-exec":
            return HTTPRoute(
                opening: words("MULTI"), commands: try list(document(request)).map(command) + [words("EXEC")]
            ) {
                replies in
                if case .array(let results) = replies.last { return HTTPResponse(json.outcomes(results)) }
                return HTTPResponse(.badRequest, json.outcome(replies.first(where: isError) ?? .null))
            }
        case "": return single(try command(document(request)), json)
        default:
            guard name.withBytes({ CommandTable.shared.find($0) }) != nil else {
                throw HTTPResponse(.notFound, error: "no such path or command")
            }
            return single(
                try checked(request.path + (request.body.isEmpty ? [] : [request.body]) + request.query), json)
        }
    }

    private static func isError(_ reply: ReplyValue) -> Bool { if case .error = reply { true } else { false } }

    private static func single(_ command: [[UInt8]], _ json: ReplyJSON) -> HTTPRoute {
        HTTPRoute(commands: [command]) { HTTPResponse(isError($0[0]) ? .badRequest : .ok, json.outcome($0[0])) }
    }

    private static func text(_ command: String, type: String) -> HTTPRoute {
        HTTPRoute(commands: [words(command)], access: .anyone) { replies in
            switch replies[0] {
            case .simple(let text), .bulk(let text): HTTPResponse(type: type, text)
            case let failure: HTTPResponse(.unavailable, ReplyJSON().outcome(failure))
            }
        }
    }

    /// The route of a report such as /stats, at the path that crkv has for it: `document` converts the reply of
    /// `command`. It first runs CONFIG GET, so that only users who may read the configuration get the report.
    private static func report(_ command: [[UInt8]], _ document: @escaping (ReplyValue) -> JSONValue) -> HTTPRoute {
        HTTPRoute(opening: words("CONFIG", "GET", "port"), commands: [command], onlyReads: true) { replies in
            if isError(replies[0]) { return HTTPResponse(.forbidden, ReplyJSON().outcome(replies[0])) }
            return HTTPResponse(document(replies[0]).text.utf8)
        }
    }

    /// GET or SET in the JSON format of a3.store: with a `document` it sets the key to its `value`, and without one it
    /// reads.
    private static func keyValue(_ key: [UInt8], _ document: JSONValue?) throws(HTTPResponse) -> HTTPRoute {
        var command = words("GET") + [key]
        if let document {
            guard let value = document["value"]?.string else {
                throw HTTPResponse(.badRequest, error: "value must be a string")
            }
            command = words("SET") + [key] + words(value)
        }
        return HTTPRoute(commands: [command]) { replies in
            let value = ReplyJSON().value(replies[0])
            if isError(replies[0]) { return HTTPResponse(.badRequest, value.text.utf8) }
            if document != nil { return HTTPResponse(#"{"status":"ok"}"#.utf8) }
            let found: JSONValue = ["value": value, "found": .boolean(replies[0] != .null)]
            return HTTPResponse(found.text.utf8)
        }
    }

    // MARK: bodies

    private static func document(_ request: HTTPRequest) throws(HTTPResponse) -> JSONValue {
        guard let text = String(validating: request.body, as: UTF8.self) else {
            throw HTTPResponse(.badRequest, error: "the body is not valid UTF-8")
        }
        do { return try JSONReader.read(text, keepsNumbersAsText: request.path.count < 2) } catch {
            throw HTTPResponse(.badRequest, error: "the body is not valid JSON: \(error)")
        }
    }

    private static func list(_ value: JSONValue) throws(HTTPResponse) -> [JSONValue] {
        guard case .list(let elements) = value, !elements.isEmpty else { throw notCommand }
        return elements
    }

    private static let notCommand = HTTPResponse(
        .badRequest, error: "a command must be an array of strings and numbers")

    private static func command(_ value: JSONValue) throws(HTTPResponse) -> [[UInt8]] {
        var command: [[UInt8]] = []
        for element in try list(value) {
            switch element {
            case .text(let text): command += words(text)
            case .boolean(let truth): command += words("\(truth)")
            default: throw notCommand
            }
        }
        return try checked(command)
    }

    private static func checked(_ command: [[UInt8]]) throws(HTTPResponse) -> [[UInt8]] {
        guard CommandQueue([command]).withFirst(isSelfContained) else {
            let name = String(decoding: command[0], as: UTF8.self).uppercased()
            throw HTTPResponse(.badRequest, error: "ERR \(name) is not available over HTTP")
        }
        return command
    }

    /// Whether the command neither blocks nor depends on the state of its connection, which users may share.
    public static func isSelfContained(_ command: CommandWords) -> Bool {
        guard let row = CommandTable.shared.find(command.name) else { return true }
        let flags = row.pointee.flags
        let blocks =
            flags.contains(.blocking)
            && (!flags.contains(.blocksByOption) || command.contains { $0.equalsIgnoringCase("block") })
        return !blocks && flags.isDisjoint(with: [.subscribes, .stateful])
    }
}
