/// A connection as CLIENT LIST shows it, and the filters of CLIENT LIST and CLIENT KILL.
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import A2RESP

extension ClientConnection {
    func matches(_ filter: ClientFilter, asker: UInt64, now: MonotonicTime) -> Bool {
        // Leave out a connection that will be closed at the end of this turn.
        if closesAfterReply, !output.pointee.hasOutput { return false }
        if filter.skipsCaller, session.pointee.id == asker { return false }
        for condition in filter.conditions where !meets(condition, now) { return false }
        return true
    }

    private func meets(_ condition: ClientFilter.Condition, _ now: MonotonicTime) -> Bool {
        switch condition {
        case .ids(let ids): return ids.contains(session.pointee.id)
        case .type(let type): return type == (replicationType ?? (session.pointee.isSubscribed ? .pubsub : .normal))
        case .address(let text): return text.elementsEqual(address.utf8)
        case .localAddress(let text): return text.elementsEqual(localAddress.utf8)
        case .host(let text): return text == session.pointee.host.filter { !"[]".utf8.contains($0) }
        case .user(let name): return name == session.pointee.user.name
        case .name(let name): return name == session.pointee.name
        case .libraryName(let name): return name == session.pointee.libraryName
        case .libraryVersion(let text): return text == session.pointee.libraryVersion
        case .ageSecondsMin(let seconds): return (now - createdAt) / 1000 >= seconds
        case .idleSecondsMin(let seconds): return (now - lastActive) / 1000 >= seconds
        case .database(let number): return number == session.pointee.database
        case .flags(let letters): return Set(letters).isSubset(of: flags.utf8)
        case .capabilities(let letters): return letters.isEmpty || session.pointee.acceptsRedirects
        case .not(let inverted): return !meets(inverted, now)
        }
    }

    private var flags: String {
        var flags = ""
        if let replicationType { flags += replicationType == .master ? "M" : "S" }
        if session.pointee.isMonitor { flags += "O" }
        if session.pointee.isSubscribed { flags += "P" }
        if session.pointee.transaction != nil { flags += "x" }
        if waitTraits.isBlocked || waitTraits.trigger == .turn { flags += "b" }
        if let tracking = session.pointee.tracking {
            flags += "t" + (tracking.isRedirectBroken ? "R" : "") + (tracking.mode == .broadcast ? "B" : "")
        }
        if closesAfterReply { flags += "c" }
        if address.hasPrefix("/") { flags += "U" }
        if session.pointee.isNoEvict { flags += "e" }
        if session.pointee.isNoTouch { flags += "T" }
        return flags.isEmpty ? "N" : flags
    }

    /// One line of CLIENT LIST, field by field as Redis 7.2 writes them.
    func listLine(now: MonotonicTime) -> String {
        let age = (now - createdAt) / 1000
        let idle = (now - lastActive) / 1000
        let queued = session.pointee.transaction?.queue.count ?? -1
        let query = blocks.isEmpty ? self.query.count : blocks.bytes
        let queryFree = self.query.capacity - self.query.count
        let output = unsentBytes
        let command = lastCommand?.pointee.fullName ?? "NULL"
        let topics = subscriptions
        return "id=\(session.pointee.id) addr=\(address) laddr=\(localAddress)"
            + " fd=\(descriptor) name=\(String(decoding: session.pointee.name, as: UTF8.self))"
            + " age=\(age) idle=\(idle) flags=\(flags) db=\(session.pointee.database) sub=\(topics[.channel].count)"
            + " psub=\(topics[.pattern].count) ssub=\(topics[.shardChannel].count)"
            + " multi=\(queued) qbuf=\(query) qbuf-free=\(queryFree) argv-mem=0"
            + " multi-mem=\(session.pointee.transaction?.queuedBytes ?? 0)"
            + " rbs=\(reply.pointee.buffer.capacity) rbp=0 obl=\(output) oll=0 omem=\(output > 16384 ? output : 0)"
            + " tot-mem=\(chargedBytes) events=\(output > 0 ? "rw" : "r") cmd=\(command)"
            + " user=\(String(decoding: session.pointee.user.name, as: UTF8.self)) redir=\(session.pointee.redirection)"
            + " resp=\(reply.pointee.protocolVersion)"
            + " lib-name=\(String(decoding: session.pointee.libraryName, as: UTF8.self))"
            + " lib-ver=\(String(decoding: session.pointee.libraryVersion, as: UTF8.self))"
            + " tot-cmds=\(commandCount)\(session.pointee.acceptsRedirects ? " capa=r" : "")\(waitedKeys)"
    }

    /// An a2-specific field for a blocked client: its first keys, with characters that would break the line replaced.
    private var waitedKeys: String {
        guard case .keys(let waiter) = suspension else { return "" }
        let names = waiter.keys.prefix(8).map { key in
            String(decoding: key.name.prefix(64).map { 33...126 ~= $0 && $0 != 61 ? $0 : 63 }, as: UTF8.self)
        }
        return " waits-for=" + names.joined(separator: ",")
    }
}
