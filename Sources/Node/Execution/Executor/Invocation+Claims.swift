/// The one place where a call claims cells, by the `ClaimRule` of its row. `ClaimJournal` finds the conflicts.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState

extension Invocation {
    /// Records in `ClaimJournal` the cells that this call claims. Call before the handler.
    @inline(__always)
    func claimCells() {
        guard isInTransaction || arguments.count >= command.pointee.claimingArgumentCountMin else { return }
        if firstKeyPartition >= 0 {
            if partitions[firstKeyPartition].pointee.isStandalone { return }
            // Fast path for a plain INCR, the common case: it claims nothing unless this client has created the key.
            if !isInTransaction, case .increments = command.pointee.claims, session.createdKeyHash != firstKeyHash {
                return
            }
        }
        claimCellsOfKeys()
    }

    @inline(never)
    private func claimCellsOfKeys() {
        let rule = command.pointee.claims(in: arguments)
        switch rule {
        case .none: return
        case .writes where !isInTransaction: return
        default: break
        }
        if command.pointee.hasSingleKey { return claim(key(command.pointee.firstKey), by: rule) }
        command.pointee.forEachKey(arguments) { index, _ in if mayLook(at: index) { claim(key(index), by: rule) } }
    }

    private func claim(_ key: KeyHandle, by rule: ClaimRule) {
        if key.isStandalone { return }
        // The command may run for a blocked client.
        let client = serving?.pointee.waiter.client.client ?? session.id
        if rule.reads { session.scriptReads?.add(rule, keyHash: key.hash) }
        let kind: Conflict.Kind = session.scriptReads == .sizes ? .limit : .lost
        if !rule.reads, session.scriptReads?.influencesWrite(ofKeyHash: key.hash) == true {
            key.claimDependentWrite(as: kind, by: client)
        }
        switch rule {
        case .none, .byOption: return
        case .readsKey, .readsSize:
            return key.claim(session.scriptReads == nil ? .cells : .key, as: kind, awaitsWrite: true, by: client)
        case .readsElements:
            for index in 2..<arguments.count {
                key.claim(.cells, as: .lost, element: arguments[index], awaitsWrite: true, by: client)
            }
            return
        case .readsPresence, .readsProperty:
            return key.claim(key.exists ? .removals : .key, as: .granted, awaitsWrite: true, by: client)
        case .writes, .removesElements: break
        case .increments:
            guard session.createdKeyHash == key.hash else { break }
            session.createdKeyHash = 0
            if key.withdrawGrant(by: client) {
                node.health.conflicts.withdrawGrant(of: key.name, database: key.database)
            }
        case .takes: key.claim(.removals, as: .taken, by: client)
        case .createsCells:
            session.createdKeyHash = key.hash
            key.claim(.cells, as: .granted, by: client)
        case .createsKey: key.claim(.key, as: .granted, by: client)
        case .replaces: key.claim(.cells, as: .lost, by: client)
        }
        if isInTransaction { key.claimWhatWasRead() }
    }
}
