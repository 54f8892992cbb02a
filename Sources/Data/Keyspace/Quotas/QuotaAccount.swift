/// A node's in-memory state for a quota in use. Guarded by the partition lock.
///
/// An account is identified by the key's name and outlives the key, so deleting and recreating a quota refills nothing.
import A2Base
import A2CRDT

public final class QuotaAccount {
    public let key: DatabaseKey
    let hash: UInt64
    fileprivate var nextOfHash: QuotaAccount?
    /// The key's rule, or its last one if it was deleted.
    public internal(set) var rule: QuotaRule
    var spending = Spending()
    var share = Share()
    var demand = Demand()
    /// The wall clock minus the raw clock, at the account's last access.
    var clockOffsetMilliseconds: Int64 = 0
    var nextUpkeepMilliseconds: Int64 = 0
    /// When the upkeep found a budget's ledger without its key, on the partition's clock; nil if it has not.
    var orphanedMilliseconds: Int64?

    /// A request was denied since the last upkeep, while an absent member held tokens.
    var hasDeniedNeedlessly = false
    /// The takeovers that this process has announced, and has not ended yet.
    var takeovers: [PendingTakeover] = []

    /// The state that a draft's rollback restores.
    struct Spending {
        var meter = Meter()
        /// The tokens that are booked but not spent yet. They may be spent until `aheadUntilMilliseconds`, on the
        /// raw clock, or on the partition's clock for a fixed window.
        var ahead: Int64 = 0
        var aheadUntilMilliseconds: Int64 = 0
        var disk = Disk.hasBooking
        /// The booking is stale: it lacks uses of an approximate quota, or predates a rule change or a clock step.
        var hasNews = false
        /// This process has spent nothing: the meter comes from an earlier process' booking, dated by the wall clock.
        var isRestored = true
        /// The wall clock minus the raw clock, when that booking was read.
        var restoredOffsetMilliseconds: Int64 = 0
        var rested: QuotaRest?
    }

    enum Disk {
        case hasBooking
        /// The log position of the booking's frame is not known yet.
        case lacksBooking
        case hasBookingOnceDurable(position: UInt64)
    }

    /// Computed from rule, ledger and roster, and cached until one of them changes or bookings have aged.
    struct Share {
        var rosterVersion: UInt64 = 0
        var untilMilliseconds = Int64.min
        var hasRule = false
        var isAlone = true
        /// A member to which this node has no link holds a part of this strict rate.
        var hasAbsentHolder = false
        var hindrance: QuotaHindrance?
        var parts: Int64 = 0
        /// The parts that this node leaves unused: as many as other nodes have transferred or spent beyond their
        /// shares, and those of its own that a takeover has frozen.
        var debtParts: Int64 = 0
        var tokens: Int64 = 0
        /// The tokens left in the whole quota, before subtracting this node's own spending.
        var left: Int64 = 0
        var writtenOff: Int64 = 0
        var faults: QuotaFaults = []
    }

    init(_ key: DatabaseKey, hash: UInt64, _ rule: QuotaRule) {
        self.key = key
        self.hash = hash
        self.rule = rule
    }

    func forgetShare() { share.untilMilliseconds = .min }

    /// An estimate; a busy meter takes up to 3 KB more.
    fileprivate var footprintBytes: Int { 560 + key.key.count }
}

/// Why a node cannot spend from a strict quota.
public enum QuotaHindrance: String, Sendable {
    case joining, resting, isolated
    /// The budget was recreated while another node was about to remove its ledger.
    case closing
}

public struct QuotaCounts: Sendable {
    public var keys = 0
    public var admitted = 0
    public var denied = 0
    /// Requests that were denied while a peer was being asked for tokens.
    public var deniedUnsure = 0
    public var waited = 0
    public var questions = 0
    public var transfers = 0
    /// The number of budget tokens that no node can spend any more, as of the last scan of the ledgers.
    public var writtenOff = 0

    public init() {}

    public mutating func add(_ other: QuotaCounts) {
        keys += other.keys
        admitted += other.admitted
        denied += other.denied
        deniedUnsure += other.deniedUnsure
        waited += other.waited
        questions += other.questions
        transfers += other.transfers
        writtenOff &+= other.writtenOff
    }
}

/// The accounts of a partition.
public struct QuotaBook {
    /// The accounts by key hash; collisions are chained through `nextOfHash`. Never iterated, so its order does not
    /// matter.
    private var byHash: [UInt64: QuotaAccount] = [:]
    public private(set) var accounts: [QuotaAccount] = []
    public var counts = QuotaCounts()
    private(set) var footprintBytes = 0
    /// The upkeep's cursor in `accounts`. `ledgerPosition` is its cursor in the ledgers, and `writtenOffSoFar` sums the
    /// lost tokens that the current scan has found.
    var upkeepPlace = 0
    var ledgerPosition: UInt64 = 0
    var writtenOffSoFar = 0

    @inline(__always)
    func find(_ key: KeyHandle) -> QuotaAccount? {
        var next = byHash[key.hash]
        while let account = next {
            if account.key.database == key.database, account.key.key.withView({ $0 == key.name }) { return account }
            next = account.nextOfHash
        }
        return nil
    }

    mutating func insert(_ account: QuotaAccount) {
        account.nextOfHash = byHash.updateValue(account, forKey: account.hash)
        accounts.append(account)
        footprintBytes += account.footprintBytes
    }

    /// Removes the account at this index of `accounts`, and moves the last account into the gap.
    mutating func remove(at place: Int) {
        accounts.swapAt(place, accounts.count - 1)
        let gone = accounts.removeLast()
        footprintBytes -= gone.footprintBytes
        if byHash[gone.hash] === gone { byHash[gone.hash] = gone.nextOfHash }
        forEach(hash: gone.hash) { if $0.nextOfHash === gone { $0.nextOfHash = gone.nextOfHash } }
        if accounts.isEmpty, accounts.capacity > 16 {
            byHash = [:]
            accounts = []
        }
    }

    /// Invalidates the cached shares of the accounts with this key hash. Call when a frame or a state has changed the
    /// key's rule or ledger.
    func noteChange(hash: UInt64) { forEach(hash: hash) { $0.forgetShare() } }

    private func forEach(hash: UInt64, _ body: (QuotaAccount) -> Void) {
        var next = byHash[hash]
        while let account = next {
            body(account)
            next = account.nextOfHash
        }
    }
}

/// Per-thread state for quota spending.
public struct QuotaContext {
    /// Whether the current command may wait for a peer's tokens.
    public enum Attempt: Sendable {
        /// The command runs only once, because this thread cannot block a client.
        case only
        case first, again, last
    }

    public var attempt = Attempt.only
    public var isRepeated: Bool { attempt == .again || attempt == .last }
    /// Set when the replies produced since this flag was last cleared must wait until the log is durable, under every
    /// fsync policy.
    public var needsDisk = false
    var drafted: [(account: QuotaAccount, before: QuotaAccount.Spending)] = []

    public mutating func undoDraft() {
        while let (account, before) = drafted.popLast() {
            account.spending = before
            account.forgetShare()
        }
    }
}
