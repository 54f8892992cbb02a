/// Signatures and public-key encryption, computed by OpenSSL. The caller supplies all random bytes.
import A2CCrypto

/// An Ed25519 key for signatures, followed by an X25519 key for encryption.
public struct PublicKey: Hashable, Sendable {
    public let bytes: [UInt8]

    fileprivate init(signing: [UInt8], agreement: [UInt8]) { bytes = signing + agreement }

    public init?(bytes: [UInt8]) {
        guard bytes.count == 64 else { return nil }
        self.bytes = bytes
    }

    public init?(text: String) { self.init(bytes: [UInt8](hexadecimal: text) ?? []) }

    public var text: String { bytes.hexadecimal }

    public func verifies(_ signature: [UInt8], of message: [UInt8]) -> Bool {
        signature.count == 64 && a2_ed25519_verify(bytes, message, message.count, signature)
    }

    /// A cipher that the owner of this key can derive from `header`. Nil for an invalid key. `entropy` must be new
    /// each time.
    public func cipher(context: String, entropy: [UInt8]) -> (cipher: Cipher, header: [UInt8])? {
        let sender = KeyPair(seed: entropy)
        guard let secret = sender.sharedSecret(with: self) else { return nil }
        let header = sender.publicKey.bytes
        return (Cipher(secret: secret, context: header + bytes + context.utf8), header)
    }

    /// Encrypts one message for `KeyPair.open`.
    public func seal(_ message: [UInt8], context: String, entropy: [UInt8]) -> [UInt8]? {
        guard let (cipher, header) = cipher(context: context, entropy: entropy) else { return nil }
        return header + cipher.encrypt(message, number: 0)
    }
}

public struct KeyPair: Equatable, Sendable {
    public let publicKey: PublicKey
    private let signing: [UInt8]
    private let agreement: [UInt8]

    public static let headerBytes = 64

    public init(seed: [UInt8]) {
        let signing = HMAC.code(key: seed, message: ByteView("a2 signing key"))
        let agreement = HMAC.code(key: seed, message: ByteView("a2 agreement key"))
        self.signing = signing
        self.agreement = agreement
        publicKey = PublicKey(
            signing: filled { a2_ed25519_public(signing, $0) }, agreement: filled { a2_x25519_public(agreement, $0) })
    }

    /// The line of a key file: 64 hexadecimal digits.
    public init?(text: String) {
        guard let seed = [UInt8](hexadecimal: text), seed.count == 32 else { return nil }
        self.init(seed: seed)
    }

    public func sign(_ message: [UInt8]) -> [UInt8] {
        filled(count: 64) { a2_ed25519_sign(signing, message, message.count, $0) }
    }

    /// Nil for an invalid key.
    public func sharedSecret(with other: PublicKey) -> [UInt8]? {
        var secret = [UInt8](repeating: 0, count: 32)
        return a2_x25519_agree(agreement, Array(other.bytes.suffix(32)), &secret) ? secret : nil
    }

    public func cipher(context: String, header: [UInt8]) -> Cipher? {
        guard let secret = PublicKey(bytes: header).flatMap(sharedSecret) else { return nil }
        return Cipher(secret: secret, context: header + publicKey.bytes + context.utf8)
    }

    public func open(_ sealed: [UInt8], context: String) -> [UInt8]? {
        cipher(context: context, header: Array(sealed.prefix(Self.headerBytes)))?
            .decrypt(Array(sealed.dropFirst(Self.headerBytes)), number: 0)
    }
}

/// AES-256-GCM over numbered messages of less than 2 GB. Each number may encrypt only one message.
public struct Cipher: Sendable {
    private let key: [UInt8]

    private static let tagBytes = 16

    fileprivate init(secret: [UInt8], context: [UInt8]) {
        key = context.withView { HMAC.code(key: secret, message: $0) }
    }

    public func encrypt(_ message: [UInt8], number: UInt64) -> [UInt8] {
        var sealed = [UInt8](repeating: 0, count: message.count + Self.tagBytes)
        a2_gcm_encrypt(key, number, message, Int32(message.count), &sealed)
        return sealed
    }

    /// Nil if the message was changed, or has another key or number.
    public func decrypt(_ sealed: [UInt8], number: UInt64) -> [UInt8]? {
        guard let count = Int32(exactly: sealed.count - Self.tagBytes), count >= 0 else { return nil }
        var message = [UInt8](repeating: 0, count: Int(count))
        return a2_gcm_decrypt(key, number, sealed, count, &message) ? message : nil
    }
}
