/// Connection setup: protocol version, authentication, database and client name.
import A2Base
import A2Options
import A2RESP

struct ConnectionSetup {
    let wanted: Connection.ProtocolVersion
    let clientName: String?
    let mayBeUnauthenticated: Bool
    let deadline: MonotonicTime

    func run(_ connection: Connection) throws(ClientError) {
        if wanted != .two, try hello(connection) {
            connection.protocolVersion = 3
        } else {
            try authenticate(connection)
            if let clientName { _ = try reply(connection, ["CLIENT", "SETNAME", clientName]) }
        }
        if !connection.needsAuthentication { try introduce(connection) }
    }

    /// Sends HELLO 3. Returns false if the connection has to continue in RESP2.
    private func hello(_ connection: Connection) throws(ClientError) -> Bool {
        let endpoint = connection.endpoint
        let answer = try reply(connection, endpoint.helloCommand(clientName: clientName))
        guard let error = answer.errorText else {
            connection.greeting = answer
            return true
        }
        try failOnPassword(error, endpoint)
        if error.hasPrefix("NOAUTH") {
            guard endpoint.password == nil else { throw .authentication("\(endpoint): \(error)") }
            // Fall back to RESP2: a later AUTH works the same, and only the reply format differs.
            return false
        }
        if error.hasPrefix("NOPROTO") || error.lowercased().contains("unknown command") {
            guard wanted == .preferThree else { throw .refused("\(endpoint): \(error)") }
            return false
        }
        throw .refused("\(endpoint): \(error)")
    }

    private func authenticate(_ connection: Connection) throws(ClientError) {
        let endpoint = connection.endpoint
        guard let command = endpoint.authCommand else {
            // Probes whether authentication is required.
            let answer = try reply(connection, ["PING"])
            guard let error = answer.errorText else { return }
            if error.hasPrefix("NOAUTH") {
                guard mayBeUnauthenticated else { throw .authentication("\(endpoint): \(error)") }
                connection.needsAuthentication = true
            } else if error.hasPrefix("DENIED") || error.hasPrefix("ERR max") {
                throw .refused("\(endpoint): \(error)")
            }
            return
        }
        let answer = try reply(connection, command)
        guard let error = answer.errorText else { return }
        try failOnPassword(error, endpoint)
        throw .authentication("\(endpoint): \(error)")
    }

    /// Throws if the error rejects the login. redis-cli only warns on "Client sent AUTH, but no password is set". Here
    /// it fails, so that a script does not assume it is authenticated.
    private func failOnPassword(_ error: String, _ endpoint: Endpoint) throws(ClientError) {
        if error.hasPrefix("WRONGPASS") || error.hasPrefix("NOPERM") || error.contains("AUTH") && error.hasPrefix("ERR")
        {
            throw .authentication("\(endpoint): \(error)")
        }
    }

    /// Selects the database, which must succeed, and reports the client library, which may fail.
    private func introduce(_ connection: Connection) throws(ClientError) {
        let database = connection.endpoint.database
        if database != 0 {
            let answer = try reply(connection, ["SELECT", String(database)])
            if let error = answer.errorText { throw .refused("SELECT \(database) failed: \(error)") }
        }
        // CLIENT SETINFO exists since Redis 7.2. An older server would count it among its errors.
        guard connection.isAtLeast(7, 2) else { return }
        _ = try reply(connection, ["CLIENT", "SETINFO", "LIB-NAME", "a2"])
        _ = try reply(connection, ["CLIENT", "SETINFO", "LIB-VER", Version.number])
    }

    private func reply(_ connection: Connection, _ words: [String]) throws(ClientError) -> ReplyValue {
        try connection.send(words.map { Array($0.utf8) })
        return try connection.next(before: deadline)
    }
}

extension Endpoint {
    public func helloCommand(clientName: String?) -> [String] {
        var words = ["HELLO", "3"]
        if let password { words += ["AUTH", user ?? "default", password] }
        if let clientName { words += ["SETNAME", clientName] }
        return words
    }

    /// The AUTH command with this endpoint's login, for a connection that does not use HELLO; nil without a password.
    public var authCommand: [String]? {
        guard let password else { return nil }
        return if let user { ["AUTH", user, password] } else { ["AUTH", password] }
    }
}
