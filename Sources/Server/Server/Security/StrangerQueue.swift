/// The connections of one thread that have work but have not authenticated, and the share of its time that they get.
///
/// Anyone who reaches a port can ask for a TLS handshake or a page of metrics, and either costs as much as hundreds of
/// commands. So such work waits here, and gets a short slice of a turn and at most half of the thread's time. Hosts take
/// turns, and so do the stages within a host, so that a flood does not keep out a probe, a login or a member.
import A2Base
import A2OS

struct StrangerQueue<Member> {
    enum Stage {
        /// Nothing has been done for the connection. The newest goes first, because the oldest may have given up.
        case new
        /// The connection continues its handshake.
        case opening
        /// The connection has had a reply.
        case answered
    }

    private struct Line: Hashable {
        let host: Substring
        let stage: Stage
    }

    /// Oldest first. No line is empty.
    private var members: [Line: ArraySlice<Member>] = [:]
    /// The lines in the order of their turns.
    private var order: ArraySlice<Line> = []
    /// The monotonic time before which no slice begins. Each slice moves it ahead by twice its length, which limits
    /// this work to half of the thread's time.
    private var paidUntilNanoseconds: Int64 = 0

    private static var sliceNanoseconds: Int64 { 500_000 }
    /// Unused time is saved up to this, so that a login on a quiet node never waits.
    private static var savedNanosecondsMax: Int64 { 2_000_000 }
    /// The longest wait for the next slice. A slice lasts long if the process was paused in it, and logins must not
    /// wait as long again.
    private static var pauseNanosecondsMax: Int64 { 20_000_000 }

    var isEmpty: Bool { order.isEmpty }
    var count: Int { members.values.reduce(0) { $0 + $1.count } }

    /// The monotonic time of the next slice; `.distantFuture` if there is no work.
    var due: MonotonicTime {
        if isEmpty { return .distantFuture }
        if paidUntilNanoseconds <= SystemClock.monotonicNanoseconds { return .zero }
        return MonotonicTime(milliseconds: paidUntilNanoseconds / 1_000_000 + 1)
    }

    /// The caller adds a connection only once. One that has closed meanwhile is still returned by `next`.
    mutating func add(_ member: Member, from address: String, stage: Stage) {
        let line = Line(host: UnauthenticatedLinks.host(of: address), stage: stage)
        if members[line] == nil { order.append(line) }
        members[line, default: []].append(member)
    }

    /// Forgets the connections that have closed, which a flood would otherwise leave at the old end of a line.
    mutating func removeAll(where isClosed: (Member) -> Bool) {
        for line in order {
            members[line]?.removeAll(where: isClosed)
            if members[line]?.isEmpty == true { members[line] = nil }
        }
        order.removeAll { members[$0] == nil }
    }

    /// Returns the start of a slice, or nil if none is due.
    func beginSlice() -> Int64? {
        let now = SystemClock.monotonicNanoseconds
        return now >= paidUntilNanoseconds ? now : nil
    }

    /// The next connection to serve. Nil ends the slice, because its time is used up or no connection waits.
    mutating func next(inSliceFrom startNanoseconds: Int64) -> Member? {
        let now = SystemClock.monotonicNanoseconds
        guard now - startNanoseconds < Self.sliceNanoseconds, let line = order.popFirst() else {
            let paid = max(paidUntilNanoseconds, startNanoseconds - Self.savedNanosecondsMax)
            paidUntilNanoseconds = min(paid + 2 * (now - startNanoseconds), now + Self.pauseNanosecondsMax)
            return nil
        }
        let member = line.stage == .new ? members[line]?.popLast() : members[line]?.popFirst()
        if members[line]?.isEmpty == true { members[line] = nil } else { order.append(line) }
        return member
    }
}
