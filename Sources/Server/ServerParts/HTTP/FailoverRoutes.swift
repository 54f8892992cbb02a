/// The requests with which the failover clients of redis-py, Jedis, Lettuce and go-redis check the lag of a database.
///
/// They use the REST interface of Redis Enterprise. A node presents itself there as the only database, with the id 1.
import A2Base
import A2NodeState
import A2PeerWire
import A2RESP

public enum FailoverRoutes {
    /// The addresses that /v1/bdbs lists for this node, along with the request's Host. A client searches that list for
    /// the host that it was given.
    public struct Endpoint {
        let entrance: Entrance
        /// The IP address that the request has reached.
        let localHost: String

        public init(entrance: Entrance, localHost: String) {
            self.entrance = entrance
            self.localHost = localHost
        }
    }

    /// As in Redis Enterprise.
    private static let defaultLagMilliseconds = "100"

    static func route(_ request: HTTPRequest, _ endpoint: Endpoint) throws(HTTPResponse) -> HTTPRoute {
        switch request.path.dropFirst().map(\.text) {
        case ["bdbs"]:
            let list = databases(endpoint, dialledHost: request.fields["host"].map(withoutPort))
            return HTTPRoute(commands: []) { _ in HTTPResponse(list.text.utf8) }
        case ["bdbs", "1", "availability"], ["local", "bdbs", "1", "endpoint", "availability"]:
            return try availability(request.query.map(\.text))
        default: throw HTTPResponse(.notFound, error: "no such path")
        }
    }

    private static func withoutPort(_ host: String) -> String {
        String(host.hasPrefix("[") ? host.dropFirst().prefix { $0 != "]" } : host.prefix { $0 != ":" })
    }

    private static func databases(_ endpoint: Endpoint, dialledHost: String?) -> JSONValue {
        let entrance = endpoint.entrance
        let names = Set([dialledHost ?? entrance.host, entrance.host]).sorted()
        let port = JSONValue.number(Int(entrance.port == 0 ? entrance.tlsPort : entrance.port))
        let endpoints = names.map { name -> JSONValue in
            ["dns_name": .text(name), "addr": .list([.text(endpoint.localHost)]), "port": port]
        }
        return .list([["uid": .number(1), "endpoints": .list(endpoints)]])
    }

    private static func availability(_ query: [String]) throws(HTTPResponse) -> HTTPRoute {
        func value(of name: String) -> String? { query.firstIndex(of: name).flatMap { query.dropFirst($0 + 1).first } }
        var limit: Int64?
        if value(of: "extend_check")?.split(separator: ",").contains("lag") == true {
            limit = Int64(value(of: "availability_lag_tolerance_ms") ?? defaultLagMilliseconds)
            guard let limit, limit >= 0 else {
                throw HTTPResponse(.badRequest, error: "availability_lag_tolerance_ms must be a number of milliseconds")
            }
        }
        return HTTPRoute(commands: [Gateway.askReadiness(lagMillisecondsMax: limit)], access: .anyUser) { replies in
            guard case .error = replies[0] else { return HTTPResponse("{}".utf8) }
            return HTTPResponse(.unavailable, ReplyJSON().outcome(replies[0]))
        }
    }
}
