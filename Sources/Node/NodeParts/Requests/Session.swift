/// Per-client state that persists between commands.
import A2Base
import A2Consensus

public struct Session: ~Copyable {
    public let id: UInt64
    /// Where events reach the client.
    public var place: ClientAddress
    /// The remote address, such as "127.0.0.1:50123".
    public var address: [UInt8] = []
    /// The local address, in the same form.
    public var localAddress = ""
    public var isEncrypted = false
    public var database = 0
    public var isAuthenticated: Bool {
        didSet { if isAuthenticated { hasNeverAuthenticated = false } }
    }
    public private(set) var hasNeverAuthenticated: Bool
    public var user = User.unrestricted {
        didSet {
            access = user.access
            if exchange(&isOnProbation, with: user.isProvisional) != isOnProbation { refreshNeedsSlowPath() }
        }
    }
    /// A copy of the user's `access`, so that the fast path needs only one load.
    public private(set) var access: Access?
    /// A copy of the user's `isProvisional`.
    public private(set) var isOnProbation = false
    /// The client's login, which is checked again when a provisional user is replaced. It holds a password only if the
    /// user is provisional.
    public var credential = Credential.none
    public var name: [UInt8] = []
    public var libraryName: [UInt8] = []
    public var libraryVersion: [UInt8] = []
    /// Commands since MULTI; nil outside a transaction.
    public var transaction: Transaction?
    /// The previous transaction object, kept for reuse.
    private var formerTransaction: Transaction?
    /// The destination of the batch of commands that is being collected for other nodes; nil if none is open. Later
    /// commands join that batch, or wait for its replies.
    public var openBatch: BatchPlace?
    public var watch: WatchPlace?
    /// The partitions of this node that have registered a watched key of this client.
    public var watchedPartitions = PartitionSet()
    public var watchedBytes = 0
    public var replyMode = ReplyMode.on
    public var isMonitor = false
    public var isSubscribed = false
    public var tracking: Tracking?
    public var isNoEvict = false
    public var isNoTouch = false
    /// The handler of an audited command has failed, and the `AuditLog` does not have that command yet.
    public var hasUnauditedFailure = false
    public var strong = StrongSession()
    /// Set by A2.CONSISTENCY; nil for the node's setting.
    public var consistency: Consistency?
    public var spread = SpreadSession()
    public var tokens = TokenSession()
    /// The password of a restricted user, whose scripts have to run at the source of a migration with that user's rights.
    public private(set) var sourcePassword: [UInt8] = []
    /// The hash of the key of the last write that only creates, such as SET NX. If the client increments that key, the
    /// key is a counter and not a lock.
    public var createdKeyHash: UInt64 = 0
    /// Nil outside a script.
    public var scriptReads: ScriptReads?
    /// Set by REPLCONF, for the SYNC or PSYNC that follows.
    public var syncRequest = SyncRequest()
    /// Set by CLIENT CAPA REDIRECT. It only shows in CLIENT LIST, since the option `redirect` decides whether clients
    /// are redirected.
    public var acceptsRedirects = false
    /// Set between the two runs of a MIGRATE.
    public var keyMigration: KeyMigrationOutcome?
    /// Commands must take the slow path, for example because of MULTI, a reply mode, a missing AUTH or MONITOR.
    public var needsSlowPath: Bool
    /// Commands must take the slow path for a reason other than MULTI.
    public private(set) var isUnusual: Bool

    /// The estimated memory of a watched key, a subscription or a tracked prefix, without its name.
    public static let registrationBytes = 128

    public enum ReplyMode: Sendable {
        case on, off
        /// CLIENT REPLY SKIP has been seen: the next command's reply is dropped.
        case skipNext
    }

    public init(id: UInt64, isAuthenticated: Bool) {
        self.id = id
        place = ClientAddress(loop: 0, slot: 0, client: id)
        self.isAuthenticated = isAuthenticated
        hasNeverAuthenticated = !isAuthenticated
        needsSlowPath = !isAuthenticated
        isUnusual = !isAuthenticated
    }

    /// Logs the session in as the default user `standard`, and clears its tokens and credentials.
    public mutating func begin(as standard: User) {
        tokens = TokenSession()
        sourcePassword = []
        user = standard
        isAuthenticated = user.admitsAll
        credential = .none
        refreshNeedsSlowPath()
    }

    public mutating func logIn(as user: User, password: ByteView = .empty) {
        sourcePassword = user.access == nil ? [] : password.array
        self.user = user
        isAuthenticated = true
        credential = user.isProvisional && !password.isEmpty ? .password(hash: UserRules.hash(password)) : .none
        refreshNeedsSlowPath()
    }

    /// The address without its port.
    public var host: ArraySlice<UInt8> { address[..<(address.lastIndex(of: UInt8(ascii: ":")) ?? 0)] }

    /// Recomputes `isUnusual` and `needsSlowPath`. Must be called after any change to the fields that it reads.
    public mutating func refreshNeedsSlowPath() {
        defer { needsSlowPath = isUnusual || transaction != nil }
        isUnusual =
            !isAuthenticated || replyMode != .on || isMonitor || isNoTouch || isNoEvict
            || isSubscribed || tracking != nil || (consistency ?? .local) != .local || openBatch != nil
            || watch == .source || isOnProbation
    }

    public mutating func beginTransaction() {
        var former = formerTransaction.take()
        // Monitors may still hold a reference to the previous transaction.
        if !isKnownUniquelyReferenced(&former) { former = nil }
        former?.startOver()
        transaction = former ?? Transaction()
        refreshNeedsSlowPath()
    }

    /// Ends MULTI and returns the queued transaction.
    public mutating func endTransaction() -> Transaction? {
        let ended = transaction.take()
        if let ended, ended.isWorthKeeping { formerTransaction = ended }
        refreshNeedsSlowPath()
        return ended
    }

    /// Whether the client is on this machine.
    public var isLocal: Bool {
        address.starts(with: "127.".utf8) || address.starts(with: "[::1]:".utf8) || address.starts(with: "/".utf8)
    }
}
