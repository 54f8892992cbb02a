/// The shares of budgets that a cluster had lost at some time, according to its member table.
///
/// A node marks such a share in the ledger only when it next visits that budget. A restore must not bring it back
/// meanwhile, because the lost node may have spent it.
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2PeerWire
import A2Storage

struct LostShares {
    private var table = MemberTable()
    private var unixMilliseconds = Int64.min

    /// No shares are lost.
    init() {}

    /// The member tables in `identities` are newer than the given time, but they record when each share was lost.
    init(in identities: [Identity], before unixMilliseconds: Int64) {
        for identity in identities { table.merge(KeptReplication(identity.members)?.members ?? []) }
        self.unixMilliseconds = unixMilliseconds
    }

    /// The tokens that a quota has left without these shares.
    func left(of rule: QuotaRule, _ key: KeyHandle, at unixMilliseconds: Int64) -> Int64 {
        var ledger = key.quotaLedger
        for holding in rule.kind == .budget ? ledger.holdings(ofBudget: rule.limit) : [] where contains(holding.owner) {
            LedgerCell.writeOff(holding.owner).name(database: key.database).withView {
                ledger.add(name: $0, value: .empty, database: key.database)
            }
        }
        return ledger.left(of: rule, at: unixMilliseconds)
    }

    private func contains(_ owner: QuotaOwner) -> Bool {
        let rows = table.entries.filter { $0.node == owner.node }
        if rows.isEmpty { return false }
        let holder = Shareholder(rows, incarnation: nil)
        if holder.presence == .retired, holder.record.retiredMilliseconds <= unixMilliseconds { return true }
        return holder.owner != owner
            && rows.contains { row in
                let life = max(row.shares.forgotMilliseconds, row.shares.restsFromMilliseconds)
                return owner.life < life && life <= unixMilliseconds
            }
    }
}
