/// A node with TLS takes passwords in plain text on its HTTP and gRPC ports only if the operator has chosen that.

extension Settings {
    public func requireChoiceOfEncryption() throws(SettingsError) {
        guard integer(.tlsPort) != 0 else { return }
        func isUndecided(_ address: Option, _ encryption: Option) -> Bool {
            !text(address).isEmpty && source(of: encryption) == .standard
        }
        func refusal(_ address: Option, _ encryption: Option, or alternative: String = "") -> SettingsError {
            SettingsError(
                place: address.name,
                message: "would accept passwords in plain text, although this node has TLS: set \(encryption.name) to "
                    + "yes, or to no to allow that\(alternative)")
        }
        if isUndecided(.grpc, .grpcTLS) { throw refusal(.grpc, .grpcTLS) }
        if isUndecided(.http, .httpTLS), flag(.httpCommands) {
            throw refusal(.http, .httpTLS, or: "; or set http-commands to no for metrics and probes only")
        }
    }
}

extension Settings {
    /// The first unset option that `a2 cluster add` and `replace` need to invite a machine through this node; nil if
    /// all are set.
    public var missingForInvitations: Option? {
        [.advertise, .peerSecretFile, .peerKeyFile, .passwordFile, .tlsCertFile].first { text($0).isEmpty }
            ?? (integer(.tlsPort) == 0 ? .tlsPort : nil)
    }
}
