/// The arguments of HELLO and the rule for the name of a client.
import A2Base
import A2NodeState
import A2Options
import A2RESP

/// The arguments of HELLO, which the Sentinel port answers too.
public struct HelloRequest {
    private var version: UInt8?
    private var name: ByteView?
    public private(set) var credentials: (user: ByteView, password: ByteView)?

    public static let notAuthenticated = CommandError.fixed(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
    )

    public init(_ arguments: Arguments) throws(CommandError) {
        if arguments.count > 1 {
            guard let asked = arguments[1].canonicalInteger else {
                throw .fixed("ERR Protocol version is not an integer or out of range")
            }
            guard asked == 2 || asked == 3 else { throw .fixed("NOPROTO unsupported protocol version") }
            version = UInt8(asked)
        }
        var index = 2
        while index < arguments.count {
            let left = arguments.count - index - 1
            if arguments.isWord(index, "auth"), left >= 2 {
                credentials = (arguments[index + 1], arguments[index + 2])
                index += 3
            } else if arguments.isWord(index, "setname"), left >= 1 {
                name = arguments[index + 1]
                guard isPrintable(arguments[index + 1]) else { throw .badClientName }
                index += 2
            } else {
                throw .quoting("ERR Syntax error in HELLO option '", arguments[index])
            }
        }
    }

    /// Sets the client's name and protocol version, and writes HELLO's reply. Call only after the client is
    /// authenticated.
    public func apply(to session: inout Session, _ reply: inout ReplyWriter, mode: String, role: String?) {
        if let name { session.name = name.array }
        if let version { reply.protocolVersion = version }
        reply.map(role == nil ? 6 : 7)
        for word in ["server", "redis", "version", Version.redisLevel, "proto"] { reply.bulk(word) }
        reply.integer(Int(reply.protocolVersion))
        reply.bulk("id")
        reply.integer(Int64(session.id))
        for word in ["mode", mode] + (role.map { ["role", $0] } ?? []) + ["modules"] { reply.bulk(word) }
        reply.array(0)
    }
}

/// Whether all bytes can appear in a CLIENT LIST line without breaking it.
public func isPrintable(_ bytes: ByteView) -> Bool {
    for index in 0..<bytes.count where bytes[index] < UInt8(ascii: "!") || bytes[index] > UInt8(ascii: "~") {
        return false
    }
    return true
}
