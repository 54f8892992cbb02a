/// Decides as which user a gRPC call runs. The user belongs to the call, not to its connection.
///
/// A password goes through AUTH, with its rate limit and its log. The result is remembered until any user is edited.
import A2Base
import A2GRPC
import A2NodeState

struct CallLogins {
    enum Verdict {
        case user(User)
        case needsCheck(command: [[UInt8]])
    }

    private var accepted: [(authorization: [UInt8]?, user: User)] = []
    private var generation: UInt64?
    /// The generation of the users when the pending password check began; nil if no check is pending.
    private var checkedGeneration: UInt64?

    private static let acceptedMax = 32

    /// Whether a password is being checked. One check at a time bounds the runners that an unauthenticated client can
    /// occupy.
    var isChecking: Bool { checkedGeneration != nil }

    /// The user of a call with this `authorization` metadata, or the command that must check its password first.
    /// `certified` is the user that the client's certificate names, if any; it applies to calls without that metadata.
    mutating func verdict(
        on authorization: [UInt8]?, certified: @autoclosure () -> [UInt8]?, _ users: UserRegistry
    ) throws(CallStatus) -> Verdict {
        let current = users.generation
        if exchange(&generation, with: current) != current { accepted = [] }
        for known in accepted where Self.areEqual(known.authorization, authorization) { return .user(known.user) }
        guard let authorization else {
            let name = certified()
            guard let user = users[name ?? User.standardName], name == nil ? user.admitsAll : user.isOn else {
                throw Self.noPassword
            }
            remember(user, for: nil)
            return .user(user)
        }
        let login = users.login(authorization: String(decoding: authorization, as: UTF8.self))
        guard let password = login.password else { throw Self.noPassword }
        return .needsCheck(command: Gateway.logIn(login.name, password))
    }

    mutating func beginCheck() { checkedGeneration = generation }

    /// Ends the pending password check, and remembers `user` unless a user was edited meanwhile. `user` is nil if the
    /// check has failed or was given up.
    mutating func endCheck(of authorization: [UInt8]?, user: User?) {
        if checkedGeneration.take() == generation, let user { remember(user, for: authorization) }
    }

    private mutating func remember(_ user: User, for authorization: [UInt8]?) {
        if accepted.count == Self.acceptedMax { accepted.removeFirst() }
        accepted.append((authorization, user))
    }

    /// In constant time, because a proxy may send the calls of different clients over one connection.
    private static func areEqual(_ left: [UInt8]?, _ right: [UInt8]?) -> Bool {
        guard let left, let right else { return left == right }
        return HMAC.areEqual(left, right)
    }

    private static let noPassword = CallStatus(
        .unauthenticated, "NOAUTH send the metadata authorization: Bearer PASSWORD, or Bearer USER:PASSWORD")
}
