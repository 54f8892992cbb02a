/// Per-client state that persists between commands.
import Base
import Consensus
import Engine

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
    public var user = User.unrestricted { didSet { access = user.access } }
    /// A copy of the user's `access`, so that the fast path needs only one load.
    public private(set) var access: Access?
    /// The client was admitted without a password before the node had loaded the cluster's users.
    public var isOnProbation = false
    public var name: [UInt8] = []
    public var libraryName: [UInt8] = []
    public var libraryVersion: [UInt8] = []
    /// Commands since MULTI; nil outside a transaction.
    public var transaction: Transaction?
    /// The previous transaction object, kept for reuse.
    private var formerTransaction: Transaction?
    /// Partitions in which this client watches a key.
    public var watchedPartitions = PartitionSet()
    public var watchedBytes = 0
    public var replyMode = ReplyMode.on
    public var isMonitor = false
    public var isSubscribed = false
    public var tracking: Tracking?
    public var isNoEvict = false
    public var isNoTouch = false
    public var strong = StrongSession()
    /// Set by REPLCONF, for the SYNC or PSYNC that follows.
    public var syncRequest = SyncRequest()
    /// CLIENT CAPA REDIRECT. It only shows in CLIENT LIST, because no node redirects a client.
    public var acceptsRedirects = false
    /// Set between the two runs of a MIGRATE.
    public var migration: MigrationOutcome?
    /// Commands must take the slow path, for example because of MULTI, a reply mode, a missing AUTH or MONITOR.
    public var needsSlowPath: Bool
    /// The same for a reason other than MULTI.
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
        (needsSlowPath, isUnusual) = (!isAuthenticated, !isAuthenticated)
    }

    /// For a new connection, and after RESET.
    public mutating func begin(on node: Node) {
        // Read before the user: once loading has finished, the directory has the cluster's users.
        let isLoading = node.isLoading
        user = node.users.standard
        isAuthenticated = user.admitsAll
        isOnProbation = isLoading && isAuthenticated
        refreshNeedsSlowPath()
    }

    public mutating func logIn(as user: User, on node: Node) {
        self.user = user
        isAuthenticated = true
        isOnProbation = user.admitsAll && (isOnProbation || node.isLoading)
        refreshNeedsSlowPath()
    }

    /// The address without its port.
    public var host: ArraySlice<UInt8> { address[..<(address.lastIndex(of: UInt8(ascii: ":")) ?? 0)] }

    /// Must be called after any change to the fields it reads.
    public mutating func refreshNeedsSlowPath() {
        defer { needsSlowPath = isUnusual || transaction != nil }
        isUnusual =
            !isAuthenticated || replyMode != .on || isMonitor || isNoTouch || isNoEvict
            || isSubscribed || tracking != nil || strong.openKeyspace != nil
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

    public var isWatching: Bool { !watchedPartitions.isEmpty }
}

/// A set of the 256 partitions, in order.
public struct PartitionSet: Sendable, Equatable {
    private var words: (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)

    public init() {}

    public init(_ partition: Int) { insert(partition) }

    public static let all: PartitionSet = {
        var set = PartitionSet()
        set.words = (.max, .max, .max, .max)
        return set
    }()

    public static func == (left: PartitionSet, right: PartitionSet) -> Bool { left.words == right.words }

    public var isEmpty: Bool { words.0 | words.1 | words.2 | words.3 == 0 }

    public mutating func insert(_ partition: Int) {
        let bit = UInt64(1) << UInt64(partition & 63)
        switch partition >> 6 {
        case 0: words.0 |= bit
        case 1: words.1 |= bit
        case 2: words.2 |= bit
        default: words.3 |= bit
        }
    }

    public func contains(_ partition: Int) -> Bool {
        let word =
            switch partition >> 6 {
            case 0: words.0
            case 1: words.1
            case 2: words.2
            default: words.3
            }
        return word >> UInt64(partition & 63) & 1 == 1
    }

    public mutating func formUnion(_ other: PartitionSet) {
        words.0 |= other.words.0
        words.1 |= other.words.1
        words.2 |= other.words.2
        words.3 |= other.words.3
    }

    public func union(_ other: PartitionSet) -> PartitionSet {
        var union = self
        union.formUnion(other)
        return union
    }

    public func intersects(_ other: PartitionSet) -> Bool {
        let low = (words.0 & other.words.0) | (words.1 & other.words.1)
        return low | (words.2 & other.words.2) | (words.3 & other.words.3) != 0
    }

    public var complement: PartitionSet {
        var others = PartitionSet()
        others.words = (~words.0, ~words.1, ~words.2, ~words.3)
        return others
    }

    /// Visits the partitions in ascending order.
    @inline(__always)
    public func forEach(_ body: (Int) -> Void) {
        Self.visit(words.0, 0, body)
        Self.visit(words.1, 64, body)
        Self.visit(words.2, 128, body)
        Self.visit(words.3, 192, body)
    }

    @inline(__always)
    private static func visit(_ word: UInt64, _ base: Int, _ body: (Int) -> Void) {
        var rest = word
        while rest != 0 {
            body(base + rest.trailingZeroBitCount)
            rest &= rest &- 1
        }
    }
}

extension PartitionArray {
    /// The partitions that hold the keys which a node keeps in `named`.
    @inline(__always)
    public func holding(_ named: PartitionSet) -> PartitionSet { isSingle ? PartitionSet(0) : named }

    public func index(of key: WaitedKey) -> Int { isSingle ? 0 : key.partition }
}
