/// Delta encoding of the dependency vectors in frames.
///
/// A frame carries only the entries that changed since its origin's previous frame in the partition, or the full vector
/// if there is none to build on. Frames of one origin apply in order, so the receiver always has the previous vector.
/// If nothing arrived between two local frames, the delta is empty.
import A2Base
import A2CRDT

struct Dependencies {
    struct Origin {
        let replica: Replica
        var versions: VersionVector
    }

    /// Per origin, the dependency vector of its last applied frame.
    private(set) var origins: [Origin] = []
    /// The dependency vector of this replica's last frame.
    private(set) var told = VersionVector()
    private(set) var tellsAll = true
    /// This replica's next frame has dependency changes to send.
    private(set) var hasNews = true

    mutating func noteNews() { hasNews = true }

    /// Makes the next frame carry the full vector, because receivers may lack its predecessor.
    mutating func startOver() {
        tellsAll = true
        hasNews = true
    }

    /// Switches to a new replica id. A snapshot that began earlier may already hold frames of that id as a peer's; the
    /// next frame in the log builds on their dependencies.
    mutating func switchReplica(as replica: Replica) {
        if let index = last(of: replica) { told = origins.remove(at: index).versions }
        startOver()
    }

    /// Restores the vector of this replica's last frame, on which its next frame in the log builds.
    mutating func resume(told versions: VersionVector) {
        told = versions
        tellsAll = false
        hasNews = true
    }

    /// Reconstructs the full dependency vector of a local frame from the log.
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

    /// The index in `origins` of the origin's last dependency vector; nil if unknown.
    @inline(__always)
    func last(of replica: Replica) -> Int? { origins.firstIndex { $0.replica == replica } }

    /// Reconstructs and stores the full vector of the next frame of the origin at `index`. The frame must then be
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

    /// Forgets the origin's last dependency vector. Its next frame must then carry a full vector.
    mutating func forget(_ replica: Replica) { origins.removeAll { $0.replica == replica } }
}
