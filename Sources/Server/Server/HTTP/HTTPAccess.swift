/// Authorization of commands over HTTP. A page of any site can make a browser on this machine send a request.
import A2Base
import A2Commands
import A2NodeState

extension HTTPRequest {
    /// The user and password to log in with; nil if the default user needs none. Throws for a cross-origin request.
    func credentials(_ users: UserRegistry, isLocal: Bool) throws(HTTPResponse) -> (user: [UInt8], password: [UInt8])? {
        let host = fields["host"] ?? ""
        let origins = ["http://" + host, "https://" + host]
        let isOwnOrigin = fields["origin"].map(origins.contains) ?? true
        // Check the Referer too: the request for an image has no Origin, and neither has a form in an old browser.
        let isOwnPage = fields["referer"].map { page in origins.contains { page.hasPrefix($0 + "/") } } ?? true
        guard isOwnOrigin, isOwnPage, fields["sec-fetch-site"].map(["same-origin", "none"].contains) ?? true else {
            throw HTTPResponse(.forbidden, error: "cross-origin requests are refused")
        }
        let (name, found, password) = users.login(authorization: fields["authorization"])
        guard let user = found else { return (name, []) }
        // Checking the Host defeats DNS rebinding.
        if user.admitsAll,
            !isLocal || !(host.hasPrefix("[::1]") || PeerOptions.isLoopback(String(host.prefix { $0 != ":" })))
        {
            throw HTTPResponse(
                .forbidden, error: "without a password, commands are served only at localhost: set password-file")
        }
        if let password { return (user.name, password) }
        guard user.admitsAll else {
            throw HTTPResponse(
                .unauthorized, error: "NOAUTH send Authorization: Bearer PASSWORD, or Bearer USER:PASSWORD")
        }
        return nil
    }
}

extension UserRegistry {
    /// Reads "Bearer PASSWORD", "Bearer USER:PASSWORD" or "Basic ...". The user is nil if it does not exist.
    func login(authorization: String?) -> (name: [UInt8], user: User?, password: [UInt8]?) {
        let standard = standard
        guard let parts = authorization?.split(separator: " ", maxSplits: 1), parts.count == 2,
            let token = parts[0].lowercased() == "basic" ? Base64.decoded(String(parts[1])) : Array(parts[1].utf8)
        else { return (standard.name, standard, nil) }
        if let colon = token.firstIndex(of: UInt8(ascii: ":")) {
            // If no user has the name before the colon, the colon may be part of the default user's password.
            if let named = colon == 0 ? standard : self[Array(token[..<colon])] {
                return (named.name, named, Array(token[(colon + 1)...]))
            }
            if standard.admitsAll { return (Array(token[..<colon]), nil, []) }
        }
        return (standard.name, standard, token)
    }
}
