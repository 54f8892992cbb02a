/// What a frame says of its author's versions, and how a receiver puts them together again.
///
/// A frame carries only the entries that changed since its origin's previous frame in the partition, all of
/// them where there is none to build on. Frames of one origin apply in order, so the receiver always has what
/// the next one builds on. Where nothing arrived between two own frames, there is nothing to say.
import Base
import CRDT

struct Dependencies {
    struct Origin {
        let replica: Replica
        var versions: VersionVector
    }

    /// Of each origin, what its last frame applied here depends on.
    private(set) var origins: [Origin] = []
    /// As this replica's last frame told them.
    private(set) var told = VersionVector()
    private(set) var tellsAll = true
    /// The next frame of this replica has something to tell.
    private(set) var hasNews = true

    mutating func noteNews() { hasNews = true }

    /// The next frame cannot count on its predecessor's being known.
    mutating func startOver() {
        tellsAll = true
        hasNews = true
    }

    /// The node takes another name. A snapshot that began before may hold frames of that name already, as those of a
    /// peer: the next frame in the log builds on what they told.
    mutating func goOn(as replica: Replica) {
        if let index = last(of: replica) { told = origins.remove(at: index).versions }
        startOver()
    }

    /// This replica's next frame, which its log has, builds on what the last one told.
    mutating func resume(told versions: VersionVector) {
        told = versions
        tellsAll = false
        hasNews = true
    }

    /// All dependencies of a frame of this replica's own log.
    @inline(__always)
    mutating func retell(_ stamps: borrowing FewStamps, isAll: Bool) -> VersionVector {
        if isAll { told = VersionVector() }
        for place in 0..<stamps.count { told.advance(to: stamps[place]) }
        return told
    }

    @inline(__always)
    mutating func take(_ versions: borrowing VersionVector, author: Replica) -> FewStamps {
        var stamps = FewStamps()
        for stamp in versions.stamps where stamp.replica != author && (tellsAll || stamp > told[stamp.replica]) {
            stamps.append(stamp)
            told.advance(to: stamp)
        }
        tellsAll = false
        hasNews = false
        return stamps
    }

    /// Of a frame's origin, what the frame before it depended on; nil where that is not known.
    @inline(__always)
    func last(of replica: Replica) -> Int? { origins.firstIndex { $0.replica == replica } }

    /// All dependencies of a frame that follows the last one of its origin here, which has `index`, and will be
    /// applied.
    @inline(__always)
    mutating func whole(_ stamps: borrowing FewStamps, isAll: Bool, at index: Int) -> VersionVector {
        if isAll { origins[index].versions = VersionVector() }
        for place in 0..<stamps.count { origins[index].versions.advance(to: stamps[place]) }
        return origins[index].versions
    }

    mutating func remember(_ versions: VersionVector, of replica: Replica) {
        if let index = origins.firstIndex(where: { $0.replica == replica }) {
            origins[index].versions = versions
        } else {
            origins.append(Origin(replica: replica, versions: versions))
        }
    }

    /// The dependency vector of the last frame of each origin, this replica included.
    func chains(own: Replica) -> [(replica: Replica, versions: VersionVector)] {
        origins.map { ($0.replica, $0.versions) } + [(own, VersionVector(told.stamps.filter { $0.replica != own }))]
    }

    /// The next frame of the origin cannot build on what is known here.
    mutating func forget(_ replica: Replica) { origins.removeAll { $0.replica == replica } }
}
