/// The files that a rotation replaces. Each replacement can be repeated after a crash at any point.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2TLS

/// The progress of a rotation on this node, in FILE.rotation beside the secret.
public struct RotationState {
    /// The digest of the last rotation record that this node has applied to its files.
    public var digest = ""
    /// The end of the overlap, in which the former secret is still accepted; nil once the overlap has been ended.
    public var overlapEndUnixMilliseconds: Int64?
    public var formerSecret: String?
    private let path: String

    public init(beside secretPath: String) {
        path = secretPath + ".rotation"
        guard let json = try? JSONReader.read(Files.read(path).text) else { return }
        digest = json["digest"]?.string ?? ""
        overlapEndUnixMilliseconds = json["overlap-end-ms"]?.int64
        formerSecret = json["former"]?.string
    }

    var isOverlapping: Bool { SystemClock.wallMilliseconds < (overlapEndUnixMilliseconds ?? 0) }

    public var mustEndOverlap: Bool { overlapEndUnixMilliseconds != nil && !isOverlapping }

    public var acceptedFormerSecret: String? { isOverlapping ? formerSecret : nil }

    public func save() throws {
        let json: JSONValue = [
            "digest": .text(digest), "overlap-end-ms": .number(overlapEndUnixMilliseconds),
            "former": .text(formerSecret),
        ]
        try Files.replaceDurably(path, with: json.text + "\n")
    }
}

extension Files {
    public static func replaceDurably(_ path: String, with text: String, isSecret: Bool = true) throws(SystemError) {
        try replace(path, with: Array(text.utf8), isSecret: isSecret)
        _ = RawFile.syncDirectory(directory(of: path))
    }
}

/// A node's certificate, with the ca.crt and the `Issuer` beside it.
public struct CertificateFiles {
    let certificatePath: String
    private let keyPath: String

    private static let nextSuffix = ".next"

    public init(_ settings: Settings) {
        certificatePath = settings.text(.tlsCertFile)
        keyPath = settings.text(.tlsKeyFile)
    }

    private var authorityPath: String { Files.directory(of: certificatePath) + "/ca.crt" }
    private var issuerPath: String { Files.directory(of: certificatePath) + "/" + Issuer.fileName }

    public var hasIssuer: Bool { Files.permissions(issuerPath) != nil }

    /// Installs a new CA and a certificate under it. `secret` is JSON with the new root and this node's issuer below
    /// it.
    public func rotate(to secret: String) throws {
        let json = try JSONReader.read(secret)
        let root = try Certificate(pem: json["root"]?.string ?? "")
        var issuer = try Issuer(pem: json["issuer"]?.string ?? "")
        // The tools on this machine have to accept both roots, because the other nodes may not have changed yet.
        let trusted = (try? Files.read(authorityPath).text) ?? ""
        if !trusted.hasPrefix(root.text) {
            try Files.replaceDurably(authorityPath, with: root.text + trusted, isSecret: false)
        }
        if hasIssuer {
            let former = try Issuer(pem: Files.read(issuerPath).text)
            if former.certificate.fingerprint == issuer.certificate.fingerprint { return try install(former) }
            try issuer.bridge(from: root, to: former)
        }
        try install(issuer)
    }

    /// The earliest expiry among the CAs of the installed chain.
    public func chainEndUnixMilliseconds() throws -> Int64 {
        let issuer = try Issuer(pem: Files.read(issuerPath).text)
        return SystemClock.wallMilliseconds + Int64(issuer.secondsLeft) * 1000
    }

    public func endOverlap() throws {
        let root = try Certificate(file: authorityPath)
        var issuer = try Issuer(pem: Files.read(issuerPath).text)
        issuer.removeBridge(from: root)
        try install(issuer)
        try Files.replaceDurably(authorityPath, with: root.text, isSecret: false)
    }

    private func install(_ issuer: Issuer) throws {
        try finishReplacement()
        let server = try issuer.serverFiles(hosts: Certificate(file: certificatePath).hosts)
        try Files.replaceDurably(issuerPath, with: issuer.pem)
        guard !keyPath.isEmpty, keyPath != certificatePath else {
            return try Files.replaceDurably(certificatePath, with: server.certificates + server.key)
        }
        try Files.replaceDurably(keyPath + Self.nextSuffix, with: server.key)
        try Files.replaceDurably(certificatePath + Self.nextSuffix, with: server.certificates, isSecret: false)
        try finishReplacement()
    }

    /// Renames a new key and certificate into place if they are pending. This also runs at startup, because a crash
    /// between the renames leaves a key that does not match the certificate.
    public func finishReplacement() throws {
        guard !certificatePath.isEmpty, hasIssuer, Files.permissions(certificatePath + Self.nextSuffix) != nil else {
            return
        }
        for path in [keyPath, certificatePath] where Files.permissions(path + Self.nextSuffix) != nil {
            try StreamFile.rename(path + Self.nextSuffix, to: path)
            _ = RawFile.syncDirectory(Files.directory(of: path))
        }
    }
}
