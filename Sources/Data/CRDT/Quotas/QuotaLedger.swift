/// The escrow ledger: each node's share of a quota. It is a hash under the quota's name in a system database, so that
/// it survives DEL.
///
///     name                           value
///     database, "p", node            a counter: parts of a rate transferred to the node, less those transferred away
///     database, "s", node, life      a counter: the same in tokens of a budget, less those spent
///     database, "b", node            `QuotaBooking`
///     database, "t", node, heir      a number: parts of the node's rate that the heir is about to take over
///     database, "d", (node, life)…   empty: a deal, the owners among which a budget was divided
///     database, "h", node, life      node, life: the heir that now has this owner's place in the deal
///     database, "w", node, life      empty: this owner is lost, so its share is written off
///     database, "o", 0               a number: tokens that a restored budget had already spent
///     database, "c", 0               empty: the budget was deleted, and its cells await removal
///
/// A transfer is one frame that lowers one counter and raises another, so a rate's counters sum to 0 on every node.
/// Only its owner lowers a counter, so an owner never overestimates its share, whichever frames are still in flight.
/// The exception is a takeover, which its "t" cell announces long before.
import A2Base

public struct QuotaOwner: Equatable, Sendable {
    public let node: UInt8
    /// The owner's incarnation. It changes when the node loses its record of spent tokens. Always 0 for a rate.
    public let life: Int64

    public init(_ node: UInt8, life: Int64 = 0) {
        self.node = node
        self.life = life
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 16)
        bytes.append(node)
        bytes.append(zigzag: life)
        return bytes.array
    }
}

public enum LedgerCell: Equatable, Sendable {
    case parts(UInt8)
    case stock(QuotaOwner)
    case booking(UInt8)
    case takeover(of: UInt8, by: UInt8)
    case deal([QuotaOwner])
    case heir(of: QuotaOwner)
    case writeOff(QuotaOwner)
    case opening, closing

    public func name(database: Int) -> [UInt8] {
        let (letter, owners): (Unicode.Scalar, [QuotaOwner]) =
            switch self {
            case .parts(let node): ("p", [QuotaOwner(node)])
            case .stock(let owner): ("s", [owner])
            case .booking(let node): ("b", [QuotaOwner(node)])
            case .takeover(let node, let heir): ("t", [QuotaOwner(node), QuotaOwner(heir)])
            case .deal(let owners): ("d", owners)
            case .heir(let owner): ("h", [owner])
            case .writeOff(let owner): ("w", [owner])
            case .opening: ("o", [QuotaOwner(0)])
            case .closing: ("c", [QuotaOwner(0)])
            }
        var name = ByteBuffer(capacity: 32)
        name.append(UInt8(database))
        name.append(UInt8(ascii: letter))
        for owner in owners { name.append(owner.encoded) }
        return name.array
    }

    init?(_ name: ByteView, database: Int) {
        var reader = ByteReader(name)
        guard Int(reader.byte()) == database else { return nil }
        let letter = Unicode.Scalar(reader.byte())
        var owners: [QuotaOwner] = []
        while reader.isValid, !reader.isAtEnd { owners.append(QuotaOwner(reader.byte(), life: reader.zigzag())) }
        guard reader.isValid, let first = owners.first else { return nil }
        switch letter {
        case "p": self = .parts(first.node)
        case "s": self = .stock(first)
        case "b": self = .booking(first.node)
        case "t" where owners.count == 2: self = .takeover(of: first.node, by: owners[1].node)
        case "d": self = .deal(owners)
        case "h": self = .heir(of: first)
        case "w": self = .writeOff(first)
        case "o": self = .opening
        case "c": self = .closing
        default: return nil
        }
    }
}

/// An upper bound on a node's spending. It limits the node after a restart, and shows its usage to other nodes.
public struct QuotaBooking: Sendable {
    public struct Run: Sendable {
        /// The latest time at which any token of this run was spent.
        public var lastUnixMilliseconds: Int64
        public var count: Int64

        public init(last: Int64, count: Int64) {
            lastUnixMilliseconds = last
            self.count = count
        }
    }

    /// The rule under which the tokens were spent. The key's rule may have changed or been deleted since.
    public let rule: QuotaRule
    public var runs: [Run] = []

    public init(_ rule: QuotaRule) { self.rule = rule }

    init?(_ value: ByteView) {
        var reader = ByteReader(value)
        guard let rule = QuotaRule(text: reader.lengthPrefixed()), rule.kind != .budget else { return nil }
        self.rule = rule
        while reader.isValid, !reader.isAtEnd, runs.count < 32 {
            runs.append(
                Run(last: QuotaLedger.bounded(reader.zigzag()), count: max(QuotaLedger.bounded(reader.zigzag()), 0)))
        }
    }

    public var encoded: [UInt8] {
        var value = ByteBuffer(capacity: 128)
        let text = rule.text
        value.append(varint: text.count)
        value.append(text)
        for run in runs {
            value.append(zigzag: run.lastUnixMilliseconds)
            value.append(zigzag: run.count)
        }
        return value.array
    }

    /// Tokens not yet replenished at the given time on the writer's clock.
    public func spent(at unixMilliseconds: Int64) -> Int64 {
        let sum = runs.reduce(Int64(0)) { sum, run in
            let passed = max(Double(unixMilliseconds - run.lastUnixMilliseconds) / rule.periodMilliseconds, 0)
            switch rule.kind {
            case .fixed: return sum + (unixMilliseconds < rule.windowEnd(at: run.lastUnixMilliseconds) ? run.count : 0)
            case .bucket: return sum + Int64((Double(run.count) * max(1 - passed, 0)).rounded(.up))
            case .sliding, .budget: return sum + (passed < 1 ? run.count : 0)
            }
        }
        return QuotaLedger.bounded(sum)
    }
}

/// The decoded ledger of one key in one database.
public struct QuotaLedger: Sendable {
    public static let database = Limits.databasesMax + 2

    public private(set) var parts: [(node: UInt8, change: Int64)] = []
    public private(set) var stock: [(owner: QuotaOwner, change: Int64)] = []
    public private(set) var bookings: [(node: UInt8, booking: QuotaBooking)] = []
    public private(set) var takeovers: [Takeover] = []
    public private(set) var deals: [[QuotaOwner]] = []
    private var heirs: [(owner: QuotaOwner, heir: QuotaOwner)] = []
    public private(set) var writeOffs: [QuotaOwner] = []
    public private(set) var soldBefore: Int64?
    public private(set) var isClosing = false

    /// The announcement that `heir` will take these parts of a rate from the share of `node`.
    public struct Takeover: Sendable {
        public let node: UInt8
        public let heir: UInt8
        public let parts: Int64

        public var cell: LedgerCell { .takeover(of: node, by: heir) }
    }

    public init() {}

    /// Clamps a number so that sums cannot overflow, whatever a peer wrote.
    public static func bounded(_ number: Int64) -> Int64 { min(max(number, -QuotaRule.tokensMax), QuotaRule.tokensMax) }

    /// Adds a cell of the hash. Ignores cells of other databases.
    public mutating func add(name: ByteView, value: ByteView, database: Int) {
        guard parts.count + stock.count + bookings.count + takeovers.count + heirs.count + writeOffs.count < 2048
        else { return }
        switch LedgerCell(name, database: database) {
        case .parts(let node): parts.append((node, Self.bounded(value.canonicalInteger ?? 0)))
        case .stock(let owner): stock.append((owner, Self.bounded(value.canonicalInteger ?? 0)))
        case .booking(let node): if let booking = QuotaBooking(value) { bookings.append((node, booking)) }
        case .takeover(let node, let heir):
            takeovers.append(Takeover(node: node, heir: heir, parts: max(Self.bounded(value.canonicalInteger ?? 0), 0)))
        case .deal(let owners): deals.append(owners)
        case .heir(let owner):
            var reader = ByteReader(value)
            heirs.append((owner, QuotaOwner(reader.byte(), life: reader.zigzag())))
        case .writeOff(let owner): writeOffs.append(owner)
        case .opening: soldBefore = Self.bounded(value.canonicalInteger ?? 0)
        case .closing: isClosing = true
        case nil: break
        }
    }

    public func change(of node: UInt8) -> Int64? { parts.first { $0.node == node }?.change }
    public func booking(of node: UInt8) -> QuotaBooking? { bookings.first { $0.node == node }?.booking }

    /// The parts of the node's share that no node may spend, because a takeover of them is announced. Two
    /// announcements add up, because both can be completed if the share grows in between.
    public func frozenParts(of node: UInt8) -> Int64 {
        takeovers.reduce(0) { $1.node == node ? $0 + $1.parts : $0 }
    }

    public var budgetCells: [LedgerCell] {
        var marks: [LedgerCell] = (soldBefore == nil ? [] : [.opening]) + (isClosing ? [.closing] : [])
        marks += writeOffs.map { .writeOff($0) }
        return stock.map { .stock($0.owner) } + deals.map { .deal($0) } + heirs.map { .heir(of: $0.owner) } + marks
    }

    public struct Holding: Sendable {
        public let owner: QuotaOwner
        /// The owner's share: parts of a rate, or tokens of a budget. Negative if a joining node or a lower limit left
        /// the owner less than it had already transferred or spent.
        public var parts: Int64

        public init(owner: QuotaOwner, parts: Int64) {
            self.owner = owner
            self.parts = parts
        }
    }

    /// The share of a rate that each of `nodes` holds. They split equally the whole rate, less `reservedParts`, plus
    /// the net transfers to nodes that are no longer listed. Each node's own transfers are then added.
    public func holdings(among nodes: [UInt8], reservedParts: Int64 = 0) -> [Holding] {
        let pool = parts.reduce(QuotaRule.wholeParts - reservedParts) { nodes.contains($1.node) ? $0 : $0 + $1.change }
        return nodes.map { Holding(owner: QuotaOwner($0), parts: pool / Int64(nodes.count) + (change(of: $0) ?? 0)) }
    }

    /// The shares of a budget. A *deal* lists the owners among which its creator divided it. If regions created it
    /// concurrently, only the nodes in all deals own it: a node that has not learned of a new member may have spent its
    /// larger share.
    public func holdings(ofBudget limit: Int64) -> [Holding] {
        let amount = max(limit - (soldBefore ?? 0), 0)
        let deals = deals.sorted { $0.map(\.node).lexicographicallyPrecedes($1.map(\.node)) }
        var owners: [QuotaOwner] = (deals.first ?? []).compactMap { owner in
            let lives = deals.compactMap { $0.first { $0.node == owner.node }?.life }
            return lives.count == deals.count ? QuotaOwner(owner.node, life: lives.min() ?? 0) : nil
        }
        // The deals have no node in common, as when standalone nodes made them. The first deal then counts.
        if owners.isEmpty { owners = deals.first ?? [] }
        let dealt = owners.enumerated().map { place, owner in
            (owner: heir(of: owner), change: (amount + Int64(owners.count - 1 - place)) / Int64(owners.count))
        }
        var holdings: [Holding] = []
        for (owner, change) in dealt + stock {
            if !holdings.contains(where: { $0.owner == owner }) { holdings.append(Holding(owner: owner, parts: 0)) }
            for place in holdings.indices where holdings[place].owner == owner { holdings[place].parts += change }
        }
        return holdings
    }

    /// The owner that now has the share dealt to `owner`: `owner` itself, unless it has passed the share on. Only the
    /// present heir changes the cell that records this.
    public func heir(of owner: QuotaOwner) -> QuotaOwner { heirs.first { $0.owner == owner }?.heir ?? owner }

    /// The tokens left in a budget, without its written-off shares. The share of `spender` always counts, or its
    /// spending would not lower the balance.
    public func balance(of rule: QuotaRule, spender: QuotaOwner? = nil) -> Int64 {
        holdings(ofBudget: rule.limit).reduce(0) { sum, holding in
            let isWrittenOff = !rule.isApproximate && holding.owner != spender && writeOffs.contains(holding.owner)
            return sum + (isWrittenOff ? min(holding.parts, 0) : holding.parts)
        }
    }

    /// Remaining tokens according to the ledger alone, for snapshot tools.
    public func left(of rule: QuotaRule, at unixMilliseconds: Int64) -> Int64 {
        if rule.kind == .budget { return max(balance(of: rule), 0) }
        return max(bookings.reduce(rule.size) { $0 - $1.booking.spent(at: unixMilliseconds) }, 0)
    }
}

/// The exported form of a quota, in a DUMP or a command list: a hash with two fields.
public struct QuotaImage {
    public let rule: QuotaRule
    public let left: Int64

    public init(_ rule: QuotaRule, left: Int64) {
        self.rule = rule
        // A raised limit can take a budget beyond the most that an image may state.
        self.left = min(left, QuotaRule.tokensMax)
    }

    public init?(parts: [[UInt8]]) {
        guard parts.count == 4, let rule = parts[1].withView({ QuotaRule(text: $0) }),
            let left = parts[3].withView({ $0.canonicalInteger }), 0...QuotaRule.tokensMax ~= left
        else { return nil }
        self.init(rule, left: left)
    }

    public var parts: [[UInt8]] { [QuotaRule.cellName.array, rule.text, Array("left".utf8), Array("\(left)".utf8)] }
}
