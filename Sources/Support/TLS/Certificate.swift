/// Reading, inspecting and generating certificates and keys.
import A2Base
import A2COpenSSL
import A2OS

public final class PrivateKey {
    let handle: OpaquePointer

    /// Generates a P-256 key, which signs 30 times faster than RSA.
    public init() throws(TLSFailure) { handle = try require(a2_tls_new_key(), "a new key") }

    public init(file path: String, password: String = "") throws(TLSFailure) {
        // With a password, even an empty one, OpenSSL does not ask on the terminal.
        var password = Array(password.utf8) + [0]
        handle = try read(path) { PEM_read_bio_PrivateKey($0, nil, nil, &password) }
    }

    public init(pem: String) throws(TLSFailure) {
        var password: [UInt8] = [0]
        handle = try read(text: pem) { PEM_read_bio_PrivateKey($0, nil, nil, &password) }
    }

    deinit { EVP_PKEY_free(handle) }

    public var pem: [UInt8] { written { PEM_write_bio_PrivateKey($0, handle, nil, nil, 0, nil, nil) } }
}

public final class Certificate {
    public enum Purpose {
        case authority
        /// An authority that may also sign other authorities.
        case issuer(name: String)
        /// Host names and addresses.
        case server(names: [String])
        case client(user: String)
    }

    let handle: OpaquePointer

    init(sharing handle: OpaquePointer) {
        X509_up_ref(handle)
        self.handle = handle
    }

    public init(file path: String) throws(TLSFailure) {
        handle = try read(path) { PEM_read_bio_X509($0, nil, nil, nil) }
    }

    /// Reads the first certificate of the text.
    public init(pem: String) throws(TLSFailure) {
        handle = try read(text: pem) { PEM_read_bio_X509($0, nil, nil, nil) }
    }

    public static func all(inPEM text: String) throws(TLSFailure) -> [Certificate] {
        let ending = "-----END CERTIFICATE-----"
        return try text.split(separator: ending).filter { $0.contains("BEGIN CERTIFICATE") }.map {
            (part) throws(TLSFailure) in try Certificate(pem: part + ending + "\n")
        }
    }

    /// Self-signed if there is no issuer.
    public init(
        _ purpose: Purpose, for key: PrivateKey, days: Int,
        signedBy issuer: (certificate: Certificate, key: PrivateKey)?
    ) throws(TLSFailure) {
        handle = try require(X509_new(), "a new certificate")
        withExtendedLifetime(key) { _ = X509_set_pubkey(handle, key.handle) }
        try complete(purpose, days: days, signer: issuer ?? (self, key))
    }

    /// A second certificate for the name and key of `root`, so that a client which trusts only `signer` accepts it.
    init(crossSigning root: Certificate, days: Int, by signer: (certificate: Certificate, key: PrivateKey))
        throws(TLSFailure)
    {
        handle = try require(X509_new(), "a new certificate")
        X509_set_pubkey(handle, X509_get0_pubkey(root.handle))
        try complete(.issuer(name: String(decoding: root.commonName ?? [], as: UTF8.self)), days: days, signer: signer)
    }

    private func complete(_ purpose: Purpose, days: Int, signer: (certificate: Certificate, key: PrivateKey))
        throws(TLSFailure)
    {
        defer { withExtendedLifetime(signer) {} }
        X509_set_version(handle, Int(X509_VERSION_3))
        ASN1_INTEGER_set_uint64(X509_get_serialNumber(handle), Entropy.seed | 1)
        // Another machine's clock may be behind.
        X509_gmtime_adj(X509_getm_notBefore(handle), -3600)
        X509_gmtime_adj(X509_getm_notAfter(handle), days * 86_400)
        let subject = X509_get_subject_name(handle)
        let name = purpose.commonName
        try require(X509_NAME_add_entry_by_NID(subject, NID_commonName, MBSTRING_FLAG, name, -1, -1, 0), name)
        X509_set_issuer_name(handle, X509_get_subject_name(signer.certificate.handle))
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, signer.certificate.handle, handle, nil, nil, 0)
        let identifiers = [(NID_subject_key_identifier, "hash"), (NID_authority_key_identifier, "keyid:always")]
        for (kind, text) in purpose.extensions + identifiers {
            let made = try require(X509V3_EXT_conf_nid(nil, &context, kind, text), text)
            X509_add_ext(handle, made, -1)
            X509_EXTENSION_free(made)
        }
        try require(X509_check_private_key(signer.certificate.handle, signer.key.handle), "the authority's key")
        try require(X509_sign(handle, signer.key.handle, EVP_sha256()), "the signature")
    }

    deinit { X509_free(handle) }

    public var pem: [UInt8] { written { PEM_write_bio_X509($0, handle) } }

    public var hasRSAKey: Bool { EVP_PKEY_is_a(X509_get0_pubkey(handle), "RSA") == 1 }

    /// Compares only the issuer's name with the subject of `other`; no signature is checked.
    public func isIssued(by other: Certificate) -> Bool {
        X509_NAME_cmp(X509_get_issuer_name(handle), X509_get_subject_name(other.handle)) == 0
    }

    public var hasBegun: Bool { X509_cmp_current_time(X509_get0_notBefore(handle)) < 0 }

    /// Negative once it has expired.
    public var secondsLeft: Int { secondsUntilExpiry(from: nil) }

    public var lifetimeSeconds: Int { secondsUntilExpiry(from: X509_get0_notBefore(handle)) }

    private func secondsUntilExpiry(from start: UnsafePointer<ASN1_TIME>?) -> Int {
        var days: Int32 = 0
        var seconds: Int32 = 0
        ASN1_TIME_diff(&days, &seconds, start, X509_get0_notAfter(handle))
        return Int(days) * 86_400 + Int(seconds)
    }

    /// SHA-256, in hexadecimal digits.
    public var fingerprint: String {
        var digest = [UInt8](repeating: 0, count: 32)
        X509_digest(handle, EVP_sha256(), &digest, nil)
        return digest.hexadecimal
    }

    /// The subject's common name in its full length, including embedded NULs.
    public var commonName: [UInt8]? {
        let subject = X509_get_subject_name(handle)
        return X509_NAME_get_entry(subject, X509_NAME_get_index_by_NID(subject, NID_commonName, -1))
            .map { Self.bytes(X509_NAME_ENTRY_get_data($0)) }
    }

    public var uris: [[UInt8]] { alternativeNames(ofType: GEN_URI) }

    /// The host names and addresses of a server.
    public var hosts: [String] {
        let addresses = alternativeNames(ofType: GEN_IPADD).map { bytes in
            bytes.count == 16
                ? (0..<8).map { Array(bytes[2 * $0...2 * $0 + 1]).hexadecimal }.joined(separator: ":")
                : bytes.map { "\($0)" }.joined(separator: ".")
        }
        return alternativeNames(ofType: GEN_DNS).map { String(decoding: $0, as: UTF8.self) } + addresses
    }

    private func alternativeNames(ofType type: Int32) -> [[UInt8]] {
        guard let names = OpaquePointer(X509_get_ext_d2i(handle, NID_subject_alt_name, nil, nil)) else { return [] }
        defer { GENERAL_NAMES_free(names) }
        return (0..<OPENSSL_sk_num(names)).compactMap { index in
            let name = OPENSSL_sk_value(names, index).load(as: GENERAL_NAME.self)
            return name.type == type ? Self.bytes(name.d.ia5) : nil
        }
    }

    private static func bytes(_ text: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
        Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(text), count: Int(ASN1_STRING_length(text))))
    }
}

extension Certificate.Purpose {
    fileprivate var commonName: String {
        switch self {
        case .authority: "a2 authority \(Entropy.bytes(4).hexadecimal)"
        case .server(let names): String(names.first?.prefix(64) ?? "")
        case .client(let name), .issuer(let name): name
        }
    }

    /// A server certificate cannot authenticate a client, and vice versa.
    fileprivate var extensions: [(Int32, String)] {
        let leaf = [(NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature")]
        switch self {
        case .authority:
            return [
                (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"), (NID_key_usage, "critical,keyCertSign,cRLSign"),
            ]
        case .server(let names):
            let list = names.map { (isAddress($0) ? "IP:" : "DNS:") + $0 }.joined(separator: ",")
            return leaf + [(NID_ext_key_usage, "serverAuth"), (NID_subject_alt_name, list)]
        case .issuer: return [(NID_basic_constraints, "critical,CA:TRUE"), (NID_key_usage, "critical,keyCertSign")]
        case .client: return leaf + [(NID_ext_key_usage, "clientAuth")]
        }
    }
}

func isAddress(_ name: String) -> Bool { (try? SocketAddress.resolve(name, port: 1, numbersOnly: true)) != nil }

private func read(_ path: String, _ parse: (OpaquePointer) -> OpaquePointer?) throws(TLSFailure) -> OpaquePointer {
    let file = try require(BIO_new_file(path, "re"), path)
    defer { BIO_free(file) }
    return try require(parse(file), path)
}

private func read(text: String, _ parse: (OpaquePointer) -> OpaquePointer?) throws(TLSFailure) -> OpaquePointer {
    let memory = try require(BIO_new(BIO_s_mem()), "a PEM text")
    defer { BIO_free(memory) }
    BIO_puts(memory, text)
    return try require(parse(memory), "a PEM text")
}

private func written(_ write: (OpaquePointer?) -> Int32) -> [UInt8] {
    let memory = BIO_new(BIO_s_mem())
    defer { BIO_free(memory) }
    guard write(memory) == 1 else { preconditionFailure("no PEM was written: \(TLSFailure.takeReason() ?? "")") }
    var bytes = [UInt8](repeating: 0, count: BIO_ctrl_pending(memory))
    BIO_read(memory, &bytes, Int32(bytes.count))
    return bytes
}
