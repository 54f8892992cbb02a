/// Denied requests: ACL LOG, the INFO counters, and the rate limit on password guesses.
import A2Base
import A2RESP

public struct AccessLog: Sendable {
    public enum Reason: String, CaseIterable, Sendable {
        case auth, command, key, channel
    }

    public enum Place: Sendable {
        case topLevel, queue, exec, script

        fileprivate var name: String { self == .topLevel ? "toplevel" : self == .script ? "lua" : "multi" }
    }

    public struct Event: Equatable, Sendable {
        let reason: Reason
        let place: Place
        let object: [UInt8]
        let user: [UInt8]

        public init(wrongPasswordOf user: [UInt8], place: Place) {
            self.init(reason: .auth, place: place, object: Array("AUTH".utf8), user: user)
        }

        public init(reason: Reason, place: Place, object: [UInt8], user: [UInt8]) {
            self.reason = reason
            self.place = place
            self.object = object
            self.user = user
        }
    }

    private struct Entry {
        let event: Event
        let number: Int
        let createdMilliseconds: Int64
        var updatedMilliseconds: Int64 = 0
        var count = 0
        var client = ""
    }

    /// Oldest first.
    private var entries: [Entry] = []
    private var nextNumber = 0
    var lengthMax = 128 { didSet { trim() } }
    public var counts: [Reason: Int] = [:]
    /// Failed password attempts per host in the current second.
    private var guesses: (second: Int64, counts: [ArraySlice<UInt8>: Int]) = (0, [:])

    public static let textBytesMax = 1024
    private static let guessesPerSecond = 10

    public mutating func add(
        _ event: Event, _ session: borrowing Session, _ command: CommandSpec.Reference, nowMilliseconds now: Int64
    ) {
        counts[event.reason, default: 0] += 1
        if event.reason == .auth {
            if guesses.second != now / 1000 { guesses = (now / 1000, [:]) }
            guesses.counts[session.host, default: 0] += 1
        }
        let similar = entries.suffix(10).lastIndex { $0.event == event && now - $0.updatedMilliseconds < 60_000 }
        var entry =
            similar.map { entries.remove(at: $0) } ?? Entry(event: event, number: nextNumber, createdMilliseconds: now)
        if similar == nil { nextNumber += 1 }
        entry.count += 1
        entry.updatedMilliseconds = now
        // Clients parse this as a CLIENT LIST line, so fields that only the event loop knows get placeholders.
        entry.client =
            "id=\(session.id) addr=\(session.address.text) name=\(session.name.text) age=0 idle=0 db=\(session.database) "
            + "sub=0 psub=0 multi=\(session.transaction?.queue.count ?? -1) qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 "
            + "omem=0 tot-mem=0 cmd=\(command.pointee.fullName) user=\(session.user.name.text)"
        entries.append(entry)
        trim()
    }

    /// Whether the next attempt must wait for the next second. Correct passwords wait too, or timing would reveal them.
    public func hasGuessedEnough(_ session: borrowing Session, nowMilliseconds: Int64) -> Bool {
        if session.isLocal || guesses.second != nowMilliseconds / 1000 { return false }
        return guesses.counts[session.host, default: 0] >= Self.guessesPerSecond
    }

    public mutating func removeAll() { entries = [] }

    private mutating func trim() { entries.removeFirst(max(entries.count - lengthMax, 0)) }

    public func write(latest count: Int, to reply: inout ReplyWriter, nowMilliseconds: Int64) {
        reply.array(entries.suffix(count).count)
        for entry in entries.suffix(count).reversed() {
            reply.map(10)
            reply.bulk("count")
            reply.integer(entry.count)
            for word in ["reason", entry.event.reason.rawValue, "context", entry.event.place.name, "object"] {
                reply.bulk(word)
            }
            reply.bulk(bytes: entry.event.object)
            reply.bulk("username")
            reply.bulk(bytes: entry.event.user)
            reply.bulk("age-seconds")
            reply.double(Double(nowMilliseconds - entry.updatedMilliseconds) / 1000)
            for word in ["client-info", entry.client, "entry-id"] { reply.bulk(word) }
            reply.integer(entry.number)
            reply.bulk("timestamp-created")
            reply.integer(entry.createdMilliseconds)
            reply.bulk("timestamp-last-updated")
            reply.integer(entry.updatedMilliseconds)
        }
    }
}
