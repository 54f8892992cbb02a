/// What a node keeps in memory of a quota that is in use. The thread that holds the partition owns it.
///
/// An account goes by the key's name and outlives the key: deleting a quota and making it again refills nothing.
import Base
import CRDT

public final class QuotaAccount {
    public let key: DatabaseKey
    let hash: UInt64
    fileprivate var nextOfHash: QuotaAccount?
    /// The key's; where it has none any more, its last.
    public internal(set) var rule: QuotaRule
    var spending = Spending()
    var share = Share()
    var demand = Demand()
    /// The wall clock less the steady one, when the account was looked at last.
    var clockOffsetMilliseconds: Int64 = 0
    var nextUpkeepMilliseconds: Int64 = 0
    /// When the upkeep found a budget's ledger without its key, on the partition's clock.
    var orphanedMilliseconds: Int64?

    /// What a draft that is taken back puts back.
    struct Spending {
        var meter = Meter()
        /// Booked and not spent yet; good until a time of the steady clock, for a fixed window of the partition's.
        var ahead: Int64 = 0
        var aheadUntilMilliseconds: Int64 = 0
        var disk = Disk.hasBooking
        /// The booking lacks uses of an approximate quota, or is of another rule or another setting of the clock.
        var hasNews = false
        /// This process has spent nothing: the meter is the booking of a former one, as the wall clock dates it.
        var isRestored = true
        var rested: QuotaRest?
    }

    enum Disk {
        case hasBooking
        /// The frame of the booking has no known place yet.
        case lacksBooking
        case hasBookingOnceDurable(position: UInt64)
    }

    /// Worked out from rule, ledger and roster, until one of them changes or bookings have aged.
    struct Share {
        var rosterVersion: UInt64 = 0
        var untilMilliseconds = Int64.min
        var hasRule = false
        var isAlone = true
        var hindrance: QuotaHindrance?
        var parts: Int64 = 0
        /// What other nodes have given or spent beyond their holdings. This node leaves as much of its own unused.
        var debtParts: Int64 = 0
        var tokens: Int64 = 0
        /// What is left of the whole, but for this node's meter.
        var left: Int64 = 0
        var writtenOff: Int64 = 0
        var faults: QuotaFaults = []
    }

    init(_ key: DatabaseKey, hash: UInt64, _ rule: QuotaRule) { (self.key, self.hash, self.rule) = (key, hash, rule) }

    func forgetShare() { share.untilMilliseconds = .min }

    /// About; a busy meter has up to 3 KB more.
    fileprivate var footprintBytes: Int { 560 + key.key.count }
}

/// Why a node spends nothing of a strict quota.
public enum QuotaHindrance: String, Sendable {
    case joining, resting, isolated
    /// Of a budget that was made again while another node was about to forget it.
    case closing
}

public struct QuotaCounts: Sendable {
    public var keys = 0
    public var admitted = 0
    public var denied = 0
    /// Denied while a peer was being asked.
    public var deniedUnsure = 0
    public var waited = 0
    public var questions = 0
    public var gifts = 0
    /// Tokens of budgets, as of the last walk over the ledgers.
    public var writtenOff = 0

    public init() {}

    public mutating func add(_ other: QuotaCounts) {
        (keys, admitted, denied) = (keys + other.keys, admitted + other.admitted, denied + other.denied)
        (deniedUnsure, waited) = (deniedUnsure + other.deniedUnsure, waited + other.waited)
        (questions, gifts) = (questions + other.questions, gifts + other.gifts)
        writtenOff &+= other.writtenOff
    }
}

/// The accounts of a partition.
public struct QuotaBook {
    /// Looked up, never iterated.
    private var byHash: [UInt64: QuotaAccount] = [:]
    public private(set) var accounts: [QuotaAccount] = []
    public var counts = QuotaCounts()
    private(set) var footprintBytes = 0
    /// Where the upkeep stands among the accounts and among the ledgers, and what it has added up there.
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

    /// The last account takes the place.
    mutating func remove(at place: Int) {
        accounts.swapAt(place, accounts.count - 1)
        let gone = accounts.removeLast()
        footprintBytes -= gone.footprintBytes
        if byHash[gone.hash] === gone { byHash[gone.hash] = gone.nextOfHash }
        forEach(hash: gone.hash) { if $0.nextOfHash === gone { $0.nextOfHash = gone.nextOfHash } }
        if accounts.isEmpty, accounts.capacity > 16 { (byHash, accounts) = ([:], []) }
    }

    /// A frame or a state has changed a rule or a ledger of this name.
    func noteChange(hash: UInt64) { forEach(hash: hash) { $0.forgetShare() } }

    private func forEach(hash: UInt64, _ body: (QuotaAccount) -> Void) {
        var next = byHash[hash]
        while let account = next {
            body(account)
            next = account.nextOfHash
        }
    }
}

/// A thread's part in spending.
public struct QuotaContext {
    /// Whether the command under way may wait for a peer's tokens.
    public enum Attempt: Sendable {
        /// The thread cannot let a client wait.
        case only
        case first, again, last
    }

    public var attempt = Attempt.only
    public var isRepeated: Bool { attempt == .again || attempt == .last }
    /// The replies made since this was last cleared must wait until the log is durable, under every fsync policy.
    public var needsDisk = false
    var drafted: [(account: QuotaAccount, before: QuotaAccount.Spending)] = []

    public mutating func undoDraft() {
        while let (account, before) = drafted.popLast() {
            account.spending = before
            account.forgetShare()
        }
    }
}
