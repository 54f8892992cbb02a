/// What a partition shows beyond its versions.
///
/// A peer writes its state in slices and goes on meanwhile, so the later keys show frames that the head does not cover. The
/// versions here rise to the head's, and those frames come afterwards. A remove in between covers what its client has seen
/// only if its record names that: otherwise the frames bring the key back.
import Base
import CRDT

extension Partition {
    /// There are parts here that go by these stamps.
    mutating func noteSeen(_ stamps: VersionVector) { ahead.formUnion(stamps) }

    /// Whether a key here may show a write that the versions do not cover.
    public var showsMore: Bool {
        let versions = versions
        let cut = announcedCut
        return ahead.stamps.contains { $0 > cut && !versions.covers($0) }
    }

    /// What a frame written now depends on, where more may be here than that covers; nil where all of it is covered.
    mutating func dependenciesBehind() -> VersionVector? {
        guard holdsAhead else { return nil }
        receiver.versions.advance(to: latestOwnStamp)
        let covered = receiver.versions
        let cut = announcedCut
        ahead = VersionVector(ahead.stamps.filter { $0 > cut && !covered.covers($0) })
        return holdsAhead && !receiver.faults.contains(.forgetsSeenAhead) ? covered : nil
    }

    /// To be called for what this replica has written: what it removed is refused when it comes by its own frame.
    mutating func rememberUnseen(_ delta: Delta, of key: DatabaseKey, by author: Delta.Author) {
        guard let dependencies = author.dependencies else { return }
        let frame = FrameContext(
            stamp: author.stamp, dependencies: dependencies, prev: latestOwnStamp, cut: author.announcedCut)
        receiver.rememberUnseen(delta, of: key, in: frame.knowing(delta.seenAhead))
    }
}
