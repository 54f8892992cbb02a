/// Logs changes that did not originate in a local command: data from peers, and node-wide events. A no-op without a
/// log.
///
/// An entry for a partition is appended under its lock, so that the log has the order of application.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire

extension Executor {
    /// Appends an entry for the log to the backlog. A body too large for the ring is stored outside it. `owned` has the
    /// same bytes as the body, and saves copying them while a partition is locked.
    func enter(_ kind: Backlog.Kind, _ head: ByteView, _ body: ByteView, owned: LargeBody? = nil) {
        guard node.backlog.log != nil else { return }
        context.pointee.logEntriesWritten &+= 1
        if head.count + body.count <= min(node.backlog.frameBytesMax, 1 << 20) {
            return node.backlog.append(head, body, kind)
        }
        node.backlog.append(head, beside: owned ?? LargeBody(copying: body), kind)
    }

    func enterState(_ partition: Int, _ flags: LogStateFlags, _ state: ByteView, owned: LargeBody? = nil) {
        var head = ByteBuffer(capacity: 8)
        head.append(partition: partition)
        head.append(flags.rawValue)
        enter(.state, head.view, state, owned: owned)
    }

    func enterKeyStates(_ partition: Int, _ states: ByteView) {
        var head = ByteBuffer(capacity: 8)
        head.append(partition: partition)
        enter(.keyStates, head.view, states)
    }

    public func enter(_ event: LogEvent) {
        guard node.backlog.log != nil else { return }
        var bytes = ByteBuffer(capacity: 32)
        event.encode(to: &bytes)
        enter(.event, .empty, bytes.view)
    }

    /// Logs a partition's whole state, after a change that no other entry records. The partition must be locked.
    func enterWhole(_ partition: Int) {
        guard node.backlog.log != nil else { return }
        var export = StateExport(.everything)
        var bytes = ByteBuffer(capacity: 64 * 1024)
        export.writeHead(partitions[partition], into: &bytes)
        _ = export.writeSlice(partitions[partition], bucketsMax: .max, into: &bytes)
        enterState(partition, .replaces, bytes.view)
    }
}

extension LargeBody {
    public convenience init(copying view: ByteView) {
        var bytes = ByteBuffer(capacity: view.count)
        bytes.append(view)
        self.init(bytes)
    }
}
