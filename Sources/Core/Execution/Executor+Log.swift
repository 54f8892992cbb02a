/// Entering into the log what did not begin as a command of this node: what came from peers, and what happened to
/// the node as a whole. Nothing where the node keeps no log.
///
/// What concerns a partition is entered while it is held, so that the log has it in the order of its application.
import Base
import Commands
import Engine
import NodeState
import Replication

extension Executor {
    /// What is too large for the ring stands beside it.
    /// `spare` is a copy of the body that the caller has made before it locked a partition.
    func enter(_ kind: Backlog.Kind, _ head: ByteView, _ body: ByteView, spare: SpareCopy? = nil) {
        guard node.backlog.log != nil else { return }
        context.pointee.logEntriesWritten &+= 1
        if head.count + body.count <= min(node.backlog.frameBytesMax, 1 << 20) {
            return node.backlog.append(head, body, kind)
        }
        node.backlog.append(head, beside: (spare ?? SpareCopy(body)).take(), kind)
    }

    func enterState(_ partition: Int, _ flags: LogStateFlags, _ state: ByteView, spare: SpareCopy? = nil) {
        var head = ByteBuffer(capacity: 8)
        head.append(partition: partition)
        head.append(flags.rawValue)
        enter(.state, head.view, state, spare: spare)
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

    /// All that a partition holds, after it was changed in a way that no other entry tells. The partition is held.
    func enterWhole(_ partition: Int) {
        guard node.backlog.log != nil else { return }
        var export = StateExport(.everything)
        var bytes = ByteBuffer(capacity: 64 * 1024)
        export.writeHead(partitions[partition], into: &bytes)
        _ = export.writeSlice(partitions[partition], bucketsMax: .max, into: &bytes)
        enterState(partition, .replaces, bytes.view)
    }
}

/// Bytes that the log is to keep.
final class SpareCopy {
    private var bytes: ByteBuffer

    init(_ view: ByteView) {
        bytes = ByteBuffer(capacity: view.count)
        bytes.append(view)
    }

    func take() -> ByteBuffer { exchange(&bytes, with: ByteBuffer()) }
}
