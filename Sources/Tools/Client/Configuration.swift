/// The settings of a `Database`.
import A2RESPClient
import A2TLS

/// Where the nodes are and how to reach them.
public struct Configuration: Sendable {
    /// Certificates for TLS. Paths name files in PEM format.
    public struct Encryption: Sendable {
        /// The authorities that the nodes' certificates are verified against; nil for those of the system.
        public var authorityFile: String?
        /// The client's certificate, for nodes that require one.
        public var certificateFile: String?
        /// The key of that certificate.
        public var keyFile: String?
        /// The name that the nodes' certificates must have; nil for the host of each address.
        public var serverName: String?

        /// The defaults verify the nodes against the system's authorities.
        public init(
            authorityFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil,
            serverName: String? = nil
        ) {
            self.authorityFile = authorityFile
            self.certificateFile = certificateFile
            self.keyFile = keyFile
            self.serverName = serverName
        }
    }

    /// The Redis ports of the nodes, in the order of preference: `host:port`, or a URI such as
    /// `rediss://user:password@host:port/0`.
    public var nodes: [String]
    /// The ACL user, unless a URI names one; nil for the default user.
    public var user: String?
    /// The password, unless a URI has one.
    public var password: String?
    /// Encrypts the connections to all nodes. A `rediss://` URI is encrypted without it too.
    public var encryption: Encryption?
    /// How long a call may take, including the wait for a connection and the attempts at other nodes.
    public var timeout: Duration = .seconds(10)
    /// How long one node may take to accept a connection before the next is tried.
    public var connectTimeout: Duration = .seconds(2)
    /// The number of calls that run at once. Each has a connection and a thread, which are opened when needed.
    public var connectionsMax = 8

    /// All other settings have defaults.
    public init(nodes: [String], user: String? = nil, password: String? = nil, encryption: Encryption? = nil) {
        self.nodes = nodes
        self.user = user
        self.password = password
        self.encryption = encryption
    }

    func endpoints() throws(DatabaseError) -> [Endpoint] {
        guard !nodes.isEmpty, connectionsMax > 0 else { throw .invalidArgument("a node and a connection are needed") }
        do {
            let security = try encryption.map { encryption in
                var profile = TLSProfile()
                profile.verification = .always
                profile.authorityFile = encryption.authorityFile ?? ""
                profile.certificateFile = encryption.certificateFile ?? ""
                profile.keyFile = encryption.keyFile ?? ""
                // Reports unreadable files now instead of at the first call.
                _ = try TLSContext(profile)
                return ClientSecurity.Settings(profile, serverName: encryption.serverName)
            }
            return try nodes.map { address in
                var endpoint = try Endpoint(uri: address)
                if endpoint.password == nil {
                    endpoint.user = user
                    endpoint.password = password
                }
                if let security {
                    endpoint.security = security
                    endpoint.scheme = .encrypted
                }
                return endpoint
            }
        } catch { throw .invalidArgument("\(error)") }
    }
}

extension Duration {
    /// Clamped to about 30 years.
    var milliseconds: Int64 {
        let (seconds, attoseconds) = max(min(self, .seconds(1_000_000_000)), .zero).components
        return seconds * 1000 + attoseconds / 1_000_000_000_000_000
    }
}
