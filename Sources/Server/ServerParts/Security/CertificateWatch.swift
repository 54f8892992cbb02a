/// The TLS context for new clients, replaced when its files change. Connections keep the context that they began with.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2TLS

public final class CertificateWatch: Sendable {
    private struct Source: Equatable {
        let profile: TLSProfile
        let digests: [[UInt8]?]
    }

    private struct Memory {
        /// The source of the context in use.
        var source: Source?
        var warnedDays = Int.max
    }

    private let current = Guarded<TLSContext?>(nil)
    private let memory = Guarded(Memory())
    private let issuer = Guarded<(name: String, endUnixSeconds: Int, lifetimeSeconds: Int)?>(nil)
    private let logger: Logger

    public static let intervalMilliseconds: Int64 = 10_000

    public init(_ logger: Logger) { self.logger = logger }

    /// Nil where there is no TLS port.
    public var context: TLSContext? { current.withLock { $0 } }

    /// The certificate authority of the chain that expires first.
    public var earliestIssuer: (name: String, secondsLeft: Int, lifetimeSeconds: Int)? {
        issuer.withLock { $0 }.map {
            ($0.name, $0.endUnixSeconds - Int(SystemClock.wallMilliseconds / 1000), $0.lifetimeSeconds)
        }
    }

    /// Reloads the TLS files if they have changed, and returns what is wrong with them, or nil. Mismatched files change
    /// nothing, because key and certificate are often replaced one after the other.
    @discardableResult
    public func look(_ settings: @autoclosure () -> Settings) -> String? {
        memory.withLock { memory in
            let settings = settings()
            var failure: String?
            guard settings.integer(.tlsPort) != 0, let profile = try? TLSProfile(settings) else { return nil }
            let files = [profile.certificateFile, profile.keyFile, profile.authorityFile]
            let source = Source(profile: profile, digests: files.map { try? Files.read($0).withView(SHA256.digest) })
            if source != memory.source {
                do throws(TLSFailure) {
                    // Accept an expired certificate on the first load, because the checks at startup have allowed it.
                    adopt(try TLSContext(serving: settings, acceptsExpired: context == nil))
                    noteChain(of: profile)
                    memory = Memory(source: source)
                } catch {
                    failure = error.description
                    logger.error(
                        "the TLS files were not loaded: the previous certificate remains in use; fix the files, and they are reloaded automatically",
                        ["reason": .text(error.description)])
                }
            }
            guard let left = context?.certificate?.secondsLeft,
                let days = [0, 1, 7, 30].first(where: { left <= $0 * 86_400 }),
                days < memory.warnedDays
            else { return failure }
            memory.warnedDays = days
            logger.warning(
                days == 0
                    ? "the TLS certificate has expired: clients that verify it cannot connect; replace the file, no restart is needed"
                    : "the TLS certificate expires soon: replace the file before then, no restart is needed",
                ["file": .text(profile.certificateFile), "hours-left": .number(left / 3600)])
            return failure
        }
    }

    /// Records the CA in the chain that expires first. A root counts only if it issued the chain: a bundle has many
    /// other roots, some of which have expired.
    private func noteChain(of profile: TLSProfile) {
        func certificates(in path: String) -> [Certificate] {
            (try? Certificate.all(inPEM: String(decoding: Files.read(path), as: UTF8.self))) ?? []
        }
        let sent = certificates(in: profile.certificateFile)
        let roots = certificates(in: profile.authorityFile).filter { sent.last?.isIssued(by: $0) == true }
        let root = roots.max { $0.secondsLeft < $1.secondsLeft }
        let earliest = (sent.dropFirst() + [root].compactMap(\.self)).min { $0.secondsLeft < $1.secondsLeft }
        let now = Int(SystemClock.wallMilliseconds / 1000)
        let noted = earliest.map { (($0.commonName ?? []).text, now + $0.secondsLeft, $0.lifetimeSeconds) }
        issuer.withLock { $0 = noted }
    }

    private func adopt(_ context: TLSContext) {
        current.withLock { $0 = context }
        guard let certificate = context.certificate else { return }
        logger.notice(
            "TLS certificate loaded",
            ["sha256": .text(certificate.fingerprint), "days-left": .number(certificate.secondsLeft / 86_400)])
        if certificate.hasRSAKey {
            logger.notice("the TLS key is RSA: a P-256 key would cut the CPU time of a handshake by more than half")
        }
    }
}

extension TLSContext {
    public convenience init(serving settings: Settings, acceptsExpired: Bool = false) throws(TLSFailure) {
        let profile = try TLSProfile(settings)
        try self.init(profile)
        guard let certificate else {
            throw TLSFailure("tls-cert-file and tls-key-file are missing: create them with 'a2 certificates'")
        }
        if certificate.secondsLeft < 0, !acceptsExpired {
            throw TLSFailure("\(profile.certificateFile) has expired: renew it, or check this machine's clock")
        }
        if !certificate.hasBegun {
            throw TLSFailure("\(profile.certificateFile) is not valid yet: check this machine's clock")
        }
    }
}

extension TLSProfile {
    fileprivate init(_ settings: Settings) throws(TLSFailure) {
        self.init()
        certificateFile = settings.text(.tlsCertFile)
        keyFile = settings.text(.tlsKeyFile)
        keyPassword = settings.text(.tlsKeyFilePass)
        authorityFile = settings.text(.tlsCACertFile)
        authorityDirectory = settings.text(.tlsCACertDir)
        ciphers = settings.text(.tlsCiphers)
        cipherSuites = settings.text(.tlsCiphersuites)
        verification =
            switch settings.text(.tlsAuthClients) {
            case "no": .none
            case "optional": .whereGiven
            case "yes": .always
            default: hasAuthority ? .always : .none
            }
        // The system's certificate authorities would admit anyone with a public certificate.
        if verification != .none, !hasAuthority {
            throw TLSFailure("tls-auth-clients needs tls-ca-cert-file or tls-ca-cert-dir")
        }
        switch Set(settings.text(.tlsProtocols).lowercased().split(separator: " ")) {
        case [], ["tlsv1.2", "tlsv1.3"]: break
        case ["tlsv1.2"]: minorVersions = 2...2
        case ["tlsv1.3"]: minorVersions = 3...3
        default: throw TLSFailure("tls-protocols accepts only TLSv1.2 and TLSv1.3")
        }
    }
}

extension Option {
    public var isOfTLS: Bool { row.section == "tls" }
}
