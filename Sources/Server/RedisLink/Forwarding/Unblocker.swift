/// Ends the blocking commands of one loop's clients at the source with CLIENT UNBLOCK.
///
/// The client's session then gets either its element or an error that proves that nothing was popped. Closing the
/// session instead would lose an element that is popped in the same moment.
import A2Base
import A2NodeState
import A2OS
import A2RESPClient

final class Unblocker {
    struct Attempt {
        let firstTry: MonotonicTime
        fileprivate let latestTry: MonotonicTime
        fileprivate let link: SourceLink
        fileprivate let sentCount: Int

        var isUnderWay: Bool { link.failure == nil && link.answeredCount < sentCount }
    }

    private let node: Node
    private var links: [SourceLink] = []

    private static let pauseMilliseconds: Int64 = 10

    init(on node: Node) { self.node = node }

    var needsTicks: Bool { links.contains(where: \.needsTicks) }

    /// Returns the link to `primary`, opening it if needed. Call in advance, so that clients are not held while it
    /// connects.
    @discardableResult
    func connect(to primary: SourcePrimary) -> SourceLink {
        links.removeAll { $0.failure != nil }
        if let known = links.first(where: { $0.primary == primary }) { return known }
        let link = ShardSession(SourceLink(to: primary, on: node)).link
        links.append(link)
        return link
    }

    /// Sends CLIENT UNBLOCK for the session, unless the `former` attempt is too recent. An attempt has no effect if it
    /// overtakes the blocking command, so the caller has to repeat it.
    func unblock(_ session: ShardSession, after former: Attempt?, now: MonotonicTime) -> Attempt {
        if let former, now - former.latestTry < Self.pauseMilliseconds { return former }
        let link = connect(to: session.link.primary)
        if let id = session.clientID { link.append(.init(words: "CLIENT", "UNBLOCK", "\(id)", "ERROR")) }
        link.flush()
        return Attempt(
            firstTry: former?.firstTry ?? now, latestTry: now, link: link,
            sentCount: link.sentCount)
    }

    func transfer(_ poller: borrowing Poller, token: UInt64) {
        for link in links {
            link.transfer(poller, token: token, on: node)
            _ = link.takeReplies()
        }
    }

    func closeLinks(except primaries: [SourcePrimary]) { links.removeAll { !primaries.contains($0.primary) } }
}
