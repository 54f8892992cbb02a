/// An operator who replaces binaries and raises the format level at any moment, also while nodes are away.
///
/// A node with the older binary rejects frames of the newer level as a protocol error, which fails the run.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import A2Replication

extension Cluster {
    var formatLevels: [FormatLevel] { members.compactMap { slots[$0].node?.core.node.backlog.formatLevel } }

    func advanceUpgrade() {
        guard !members.isEmpty else { return }
        let older = members.filter { slots[$0].release == .base }
        if chance(10) {
            install(.base, on: pick(members))
        } else if !older.isEmpty, chance(80) {
            install(.newest, on: pick(older))
        } else {
            raiseFormatLevel(at: pick(members))
        }
    }

    func raiseFormatLevel(at index: Int) {
        note("node \(slots[index].number) is asked to raise the format level")
        slots[index].node?.stack.request(.raiseFormatLevel(.newest), moment(index))
        obey(index)
        planTurn(index, in: 1)
    }

    private func install(_ release: FormatLevel, on index: Int) {
        note("node \(slots[index].number) gets a binary that reads level \(release)")
        slots[index].release = release
        restart(index)
    }

    /// An older binary may have returned or joined just as the level was raised, and is refused from then on.
    func finishUpgrade() {
        guard slots.contains(where: { $0.release > .base }) else { return }
        for index in slots.indices where slots[index].release == .base {
            slots[index].release = .newest
            if slots[index].node?.isOutside == false { restart(index) }
        }
    }
}
