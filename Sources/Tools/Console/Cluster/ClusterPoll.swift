/// Queries several nodes concurrently, each with its own timeout. All views use it.
import A2Base
import A2OS

/// Per-node timeouts.
struct ClusterLimits: Equatable {
    /// For connecting, including the handshake.
    var connectMilliseconds: Int64 = 2000
    /// A shorter connect timeout for a discovered node, used if the node can also be asked through a peer.
    var peerConnectMilliseconds: Int64?
    /// The longest wait for the first reply, and between replies.
    var silenceMilliseconds: Int64 = 2000
    /// Replaces `silenceMilliseconds` for each request of a scan of a node's data. A scan as a whole has no limit.
    var scanMilliseconds: Int64 = 60_000
}

enum ClusterPoll {
    /// Polls until no link is busy. If `isStopped` returns true, cancels the pending requests.
    static func wait(for links: [ClusterLink], isStopped: () -> Bool = { false }) {
        while true {
            step(links)
            let isBusy = links.contains(where: \.isBusy)
            guard isBusy else { return }
            if isStopped() {
                for link in links { link.cancel() }
                return
            }
            // Short enough to notice timeouts and cancellation.
            sleep(until: links, timeoutMilliseconds: 50)
        }
    }

    /// Advances every link without blocking.
    static func step(_ links: [ClusterLink]) {
        let now = SystemClock.monotonicTime
        for link in links { link.advance(now) }
    }

    /// Waits for a link or one of `others` to be ready, the timeout, or a signal.
    static func sleep(until links: [ClusterLink], others: [Int32] = [], timeoutMilliseconds: Int64) {
        var interests = others.map { Readiness($0) } + links.compactMap(\.interest)
        _ = Readiness.wait(&interests, timeoutMilliseconds: Int(timeoutMilliseconds))
    }
}
