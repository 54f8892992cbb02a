/// Questions that all loops answer: CLIENT LIST, CLIENT KILL, CLIENT UNBLOCK.
import Base
import Commands
import Core
import Engine
import NodeState
import RESP
import Replication

extension EventLoop {
    func gather(
        _ question: Gathering.Question, _ slot: Int, _ connection: UnsafeMutablePointer<Connection>
    ) {
        let gathering = Gathering(
            question, asker: connection.session.pointee.place,
            loopCount: shared.mailboxes.count)
        hold(slot, connection, .gathering)
        for mailbox in shared.mailboxes { mailbox.post(.gather(gathering)) }
    }

    /// This loop's part of the answer.
    func answer(_ gathering: Gathering) {
        var lines: [(UInt64, String)] = []
        var count = 0
        var killsAsker = false
        for (slot, place) in connections.slots.enumerated() {
            guard let connection = place else { continue }
            switch gathering.question {
            case .list(let filter):
                if matches(connection, filter, asker: gathering.asker.client) {
                    lines.append((connection.session.pointee.id, clientLine(connection)))
                }
            case .kill(let filter, _):
                guard matches(connection, filter, asker: gathering.asker.client) else { continue }
                count += 1
                if connection.session.pointee.id == gathering.asker.client {
                    killsAsker = true
                } else {
                    kill(slot, connection)
                }
            case .unblock(let id, let withError):
                if connection.session.pointee.id == id, unblock(slot, connection, withError) { count += 1 }
            }
        }
        if gathering.add(lines, count: count, killsAsker: killsAsker) {
            shared.mailboxes[gathering.asker.loop].post(.gathered(gathering))
        }
    }

    private func kill(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        connection.reply.pointee.removeAll { ReplyWriter.release($0) }
        connection.pointee.unwantedReplies = nil
        abandonWait(slot, connection)
        connection.pointee.closesAfterReply = true
        schedule(slot, connection)
    }

    /// Only a client that waits for something to happen can be unblocked.
    private func unblock(
        _ slot: Int, _ connection: UnsafeMutablePointer<Connection>, _ withError: Bool
    ) -> Bool {
        switch connection.pointee.hold {
        case .peers(let wait): if !withError { tell(wait, connection) }
        case .blocked(let waiter):
            guard withdraw(waiter) else { return false }
            if !withError { connection.reply.pointee.nullArray() }
        default: return false
        }
        if withError {
            connection.reply.pointee.error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
            executor.statistics.countError(ByteView("UNBLOCKED"))
            if let command = connection.pointee.lastCommand { executor.statistics.countFailure(command.pointee.index) }
        }
        letGo(slot, connection)
        return true
    }

    /// Back at the asker: writes the reply and lets the client go on.
    func conclude(_ gathering: Gathering) {
        let asker = gathering.asker
        guard let connection = connections[asker.slot], connection.session.pointee.id == asker.client else {
            return
        }
        let reply = connection.reply
        let answers = gathering.result
        switch gathering.question {
        case .list(let filter):
            var text = ""
            for (_, line) in answers.lines.sorted(by: { $0.client < $1.client }) { text += line + "\n" }
            let protocolVersion = reply.pointee.protocolVersion
            reply.pointee.protocolVersion = filter.protocolVersion
            Array(text.utf8).withView { reply.pointee.verbatim("txt", $0) }
            reply.pointee.protocolVersion = protocolVersion
        case .kill(_, let repliesCount):
            if repliesCount {
                reply.pointee.integer(answers.count)
            } else if answers.count > 0 {
                reply.pointee.ok()
            } else {
                reply.pointee.error("ERR No such client")
            }
        case .unblock: reply.pointee.integer(answers.count > 0 ? 1 : 0)
        }
        if answers.killsAsker { connection.pointee.closesAfterReply = true }
        letGo(asker.slot, connection)
    }

    private func matches(
        _ connection: UnsafeMutablePointer<Connection>, _ filter: ClientFilter, asker: UInt64
    ) -> Bool {
        let session = connection.session
        // It is closed at the end of this turn.
        if connection.pointee.closesAfterReply, !connection.reply.pointee.hasOutput { return false }
        if let ids = filter.ids, !ids.contains(session.pointee.id) { return false }
        if filter.skipsCaller, session.pointee.id == asker { return false }
        if let type = filter.type, type != (session.pointee.isSubscribed ? .pubsub : .normal) { return false }
        if let address = filter.address, address != Array(connection.pointee.address.utf8) { return false }
        if let local = filter.localAddress, local != Array(connection.pointee.localAddress.utf8) { return false }
        if let user = filter.user, user != session.pointee.user.name { return false }
        if let age = filter.ageSecondsMin {
            let milliseconds = steadyMilliseconds - connection.pointee.createdMilliseconds
            if milliseconds / 1000 < age { return false }
        }
        return true
    }

    /// One line of CLIENT LIST, field by field as Redis 7.2 writes them.
    func clientLine(_ connection: UnsafeMutablePointer<Connection>) -> String {
        let session = connection.session
        let now = steadyMilliseconds
        let age = (now - connection.pointee.createdMilliseconds) / 1000
        let idle = (now - connection.pointee.lastActiveMilliseconds) / 1000
        var flags = ""
        if session.pointee.isMonitor { flags += "O" }
        if session.pointee.isSubscribed { flags += "P" }
        if session.pointee.transaction != nil { flags += "x" }
        if connection.pointee.isHeld, !connection.pointee.isAsking { flags += "b" }
        if let tracking = session.pointee.tracking {
            flags += "t" + (tracking.isRedirectBroken ? "R" : "") + (tracking.mode == .broadcast ? "B" : "")
        }
        if connection.pointee.closesAfterReply { flags += "c" }
        if session.pointee.isNoEvict { flags += "e" }
        if session.pointee.isNoTouch { flags += "T" }
        if flags.isEmpty { flags = "N" }
        let queued = session.pointee.transaction?.queue.count ?? -1
        let query = connection.pointee.query.count
        let queryFree = connection.pointee.query.capacity - query
        let output = connection.reply.pointee.outputBytes
        let command = connection.pointee.lastCommand?.pointee.fullName ?? "NULL"
        let topics = connection.pointee.subscriptions
        return "id=\(session.pointee.id) addr=\(connection.pointee.address) laddr=\(connection.pointee.localAddress)"
            + " fd=\(connection.pointee.descriptor) name=\(String(decoding: session.pointee.name, as: UTF8.self))"
            + " age=\(age) idle=\(idle) flags=\(flags) db=\(session.pointee.database) sub=\(topics[.channel].count)"
            + " psub=\(topics[.pattern].count) ssub=\(topics[.shardChannel].count)"
            + " multi=\(queued) qbuf=\(query) qbuf-free=\(queryFree) argv-mem=0"
            + " multi-mem=\(session.pointee.transaction?.queuedBytes ?? 0)"
            + " rbs=\(connection.reply.pointee.buffer.capacity) rbp=0 obl=\(output) oll=0 omem=\(output > 16384 ? output : 0)"
            + " tot-mem=\(connection.pointee.memoryBytes) events=\(output > 0 ? "rw" : "r") cmd=\(command)"
            + " user=\(String(decoding: session.pointee.user.name, as: UTF8.self)) redir=\(session.pointee.redirection)"
            + " resp=\(connection.reply.pointee.protocolVersion)"
            + " lib-name=\(String(decoding: session.pointee.libraryName, as: UTF8.self))"
            + " lib-ver=\(String(decoding: session.pointee.libraryVersion, as: UTF8.self))"
            + " tot-cmds=\(connection.pointee.commandCount)\(waitedKeys(connection))"
    }

    /// A field of a2's own, for a blocked client: its first keys, without what would break the line.
    private func waitedKeys(_ connection: UnsafeMutablePointer<Connection>) -> String {
        guard case .blocked(let waiter) = connection.pointee.hold else { return "" }
        let names = waiter.keys.prefix(8).map { key in
            String(decoding: key.name.prefix(64).map { 33...126 ~= $0 && $0 != 61 ? $0 : 63 }, as: UTF8.self)
        }
        return " waits-for=" + names.joined(separator: ",")
    }
}
