/// Collects the pieces of a state. A join needs all of them at once, and one partition may have most of a node's data, so
/// a large state goes to a temporary file.
import A2Backlog
import A2Base
import A2NodeState
import A2Options

final class IncomingState {
    private var unspooled = ByteBuffer()
    private var spool: Spool?
    private var spooledBytes = 0
    /// False once writing the temporary file has failed. The remaining pieces then stay in memory.
    private var maySpool = true

    /// Several states of one link can wait for their joins.
    private static func unspooledBytesMax(_ node: Node) -> Int {
        workLimit(node.memory.share(of: .state) / RepairPlan.requestsPerLinkMax, small: 16 << 10)
    }

    func append(_ piece: ByteView, on node: Node) {
        unspooled.append(piece)
        guard maySpool, spool != nil || unspooled.count > Self.unspooledBytesMax(node)
        else { return }
        spool = spool ?? node.process.makeSpool()
        maySpool = spool?.append(unspooled.view) == true
        guard maySpool else { return }
        probe("a large state goes to a file")
        spooledBytes += unspooled.count
        unspooled.removeAll()
        unspooled.shrink(to: 1 << 20)
    }

    /// Returns the whole state; nil if the temporary file cannot be read.
    func finish() -> LargeBody? {
        guard spooledBytes > 0 else { return LargeBody(exchange(&unspooled, with: ByteBuffer())) }
        guard let mapped = spool?.map() else { return nil }
        if unspooled.isEmpty { return mapped }
        var whole = ByteBuffer(capacity: spooledBytes + unspooled.count)
        withExtendedLifetime(mapped) { whole.append(mapped.view) }
        whole.append(unspooled.view)
        return LargeBody(whole)
    }
}
