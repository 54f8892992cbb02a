/// TLS settings shared by connections: certificate, trusted authorities, versions and ciphers.
import A2COpenSSL

public struct TLSProfile: Equatable, Sendable {
    public enum Verification: Sendable {
        case none, whereGiven, always
    }

    /// Unset paths and strings are empty.
    public var certificateFile = ""
    public var keyFile = ""
    public var keyPassword = ""
    public var authorityFile = ""
    public var authorityDirectory = ""
    /// Verification of the peer's certificate.
    public var verification = Verification.none
    /// 2 is TLS 1.2, 3 is TLS 1.3.
    public var minorVersions: ClosedRange<Int32> = 2...3
    public var ciphers = ""
    public var cipherSuites = ""

    public init() {}

    public var hasAuthority: Bool { !authorityFile.isEmpty || !authorityDirectory.isEmpty }
}

/// Immutable after creation; OpenSSL's reference counting is atomic.
public final class TLSContext: @unchecked Sendable {
    let handle: OpaquePointer

    public init(_ profile: TLSProfile) throws(TLSFailure) {
        handle = try require(SSL_CTX_new(TLS_method()), "TLS")
        let versions = profile.minorVersions
        a2_tls_configure(handle, TLS1_VERSION + versions.lowerBound, TLS1_VERSION + versions.upperBound)
        SSL_CTX_set_num_tickets(handle, 1)
        // OpenSSL needs a session id context to resume sessions with client certificates.
        SSL_CTX_set_session_id_context(handle, "a2", 2)
        let ciphers = profile.ciphers.isEmpty ? "ECDHE+AESGCM:ECDHE+CHACHA20" : profile.ciphers
        try require(SSL_CTX_set_cipher_list(handle, ciphers), ciphers)
        if !profile.cipherSuites.isEmpty {
            try require(SSL_CTX_set_ciphersuites(handle, profile.cipherSuites), profile.cipherSuites)
        }
        if !profile.certificateFile.isEmpty { try present(profile) }
        if profile.verification != .none { try trust(profile) }
    }

    deinit { SSL_CTX_free(handle) }

    /// For peer links, which authenticate with the shared secret and verify no certificates.
    public static func withThrowawayKey() throws(TLSFailure) -> TLSContext {
        var profile = TLSProfile()
        profile.minorVersions = 3...3
        let context = try TLSContext(profile)
        let key = try PrivateKey()
        let certificate = try Certificate(.server(names: ["a2"]), for: key, days: 1, signedBy: nil)
        defer { withExtendedLifetime((certificate, key)) {} }
        SSL_CTX_set_num_tickets(context.handle, 0)
        try require(SSL_CTX_use_certificate(context.handle, certificate.handle), "a throwaway certificate")
        try require(SSL_CTX_use_PrivateKey(context.handle, key.handle), "a throwaway key")
        return context
    }

    public var certificate: Certificate? { SSL_CTX_get0_certificate(handle).map(Certificate.init(sharing:)) }

    private func present(_ profile: TLSProfile) throws(TLSFailure) {
        try require(SSL_CTX_use_certificate_chain_file(handle, profile.certificateFile), profile.certificateFile)
        let path = profile.keyFile.isEmpty ? profile.certificateFile : profile.keyFile
        let key = try PrivateKey(file: path, password: profile.keyPassword)
        defer { withExtendedLifetime(key) {} }
        let mismatch = "\(path) is not the key of \(profile.certificateFile)"
        try require(SSL_CTX_use_PrivateKey(handle, key.handle), mismatch)
        try require(SSL_CTX_check_private_key(handle), mismatch)
    }

    private func trust(_ profile: TLSProfile) throws(TLSFailure) {
        if !profile.authorityFile.isEmpty {
            try require(SSL_CTX_load_verify_file(handle, profile.authorityFile), profile.authorityFile)
        }
        if !profile.authorityDirectory.isEmpty {
            try require(SSL_CTX_load_verify_dir(handle, profile.authorityDirectory), profile.authorityDirectory)
        }
        if !profile.hasAuthority { try require(SSL_CTX_set_default_verify_paths(handle), "the system's authorities") }
        let demand = profile.verification == .always ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
        SSL_CTX_set_verify(handle, SSL_VERIFY_PEER | demand, nil)
    }
}
