/// What MIGRATE sends to its target, and what comes back. The command runs once to make the request, and again with the outcome.

public struct MigrationRequest: Sendable {
    public struct Key: Sendable {
        public let name: [UInt8]
        /// A hash of the value and the deadline that were sent; nil for a key that has been deleted.
        public let version: UInt128?
        /// RESTORE, or DEL.
        public var command: [[UInt8]]

        public init(name: [UInt8], version: UInt128?, command: [[UInt8]]) {
            (self.name, self.version, self.command) = (name, version, command)
        }
    }

    public var host = ""
    public var port: UInt16 = 0
    /// The arguments of AUTH, if any.
    public var credentials: [String] = []
    /// The command that chooses the target's database.
    public var selection: [String] = []
    public var timeoutMilliseconds = 1000
    public var keys: [Key] = []
    /// A key that changes while it is sent is sent again in the next round.
    public var round = 1
    /// The first error of an earlier round.
    public var failure: String?

    public init() {}
}

public struct MigrationOutcome: Sendable {
    /// Those that the target has accepted.
    public var keys: [MigrationRequest.Key] = []
    public let round: Int
    /// The error reply.
    public var failure: String?

    public init(of request: MigrationRequest) { (round, failure) = (request.round, request.failure) }
}
