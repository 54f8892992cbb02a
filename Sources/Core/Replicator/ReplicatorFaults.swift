/// Rules of replication to leave out, so that the tests can show that each is needed. Only debug builds look at them.
import Base
import Replication

public struct ReplicatorFaults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    // Bits 48 and up switch off the fixes of faults that the soak has found.
    /// A waiting node founds a cluster without the answers of the nodes that it cannot reach.
    public static let foundsWithoutSilentNodes = ReplicatorFaults(rawValue: 1 << 48)
    /// A joiner takes a free node id without the promises of the members.
    public static let skipsPromises = ReplicatorFaults(rawValue: 1 << 49)
    /// A joiner takes the data of another joiner for the cluster's.
    public static let trustsJoiner = ReplicatorFaults(rawValue: 1 << 50)
    /// A joiner that gives up its cluster keeps the data that it has loaded.
    public static let keepsPartialData = ReplicatorFaults(rawValue: 1 << 51)
    /// A node names the members of a table as its companions although it has heard none of them.
    public static let namesUnheardMembers = ReplicatorFaults(rawValue: 1 << 53)
    /// The handshake of a dead process completes after its successor has joined.
    public static let acceptsLateHandshake = ReplicatorFaults(rawValue: 1 << 54)
    /// A restored copy resumes a stream at a position that another run may have used.
    public static let resumesFromCopy = ReplicatorFaults(rawValue: 1 << 55)
    /// A peer resumes a stream at the position where its sender recovered writes that the stream lacks.
    public static let resumesPastRecoveredWrites = ReplicatorFaults(rawValue: 1 << 56)

    /// A fence goes out before all that was written up to it.
    public static let fenceBeforeFrames = ReplicatorFaults(rawValue: 1)
    /// A heartbeat counts although something of its sender is missing.
    public static let heartbeatInSpiteOfHoles = ReplicatorFaults(rawValue: 2)
    /// Heartbeats take the other connection, on which no frames stand before them.
    public static let heartbeatOutOfBand = ReplicatorFaults(rawValue: 4)
    /// A node that may have forgotten what it wrote writes at once.
    public static let noGate = ReplicatorFaults(rawValue: 8)
    /// A frame is applied whatever it follows.
    public static let ignoresPrevious = ReplicatorFaults(rawValue: 16)
    /// The state of one partition raises the versions of all that a peer led in.
    public static let stateCountsForAll = ReplicatorFaults(rawValue: 32)
    /// Stability waits for those alone with whom there is a link.
    public static let countsReachableOnly = ReplicatorFaults(rawValue: 64)
    /// What has been applied is announced before it is on the disk.
    public static let announcesUnsynced = ReplicatorFaults(rawValue: 128)
    /// A joiner is counted by those members alone that it has met.
    public static let countsMetOnly = ReplicatorFaults(rawValue: 512)
    /// What is announced to have been applied is on the disk, but not that it was announced.
    public static let forgetsFences = ReplicatorFaults(rawValue: 1024)
    /// The fences of a departed replica stay where it left them.
    public static let leavesFencesOfGone = ReplicatorFaults(rawValue: 4096)
    /// Under `fsync always` versions and states go out before the disk has what they tell of.
    public static let tellsUnsynced = ReplicatorFaults(rawValue: 8192)
    /// A published message does not wait for what was written before it.
    public static let messagesPassFrames = ReplicatorFaults(rawValue: 16384)

    /// No rule: names that are free again are taken before those never used, so that it happens at all.
    public static let prefersFreedNames = ReplicatorFaults(rawValue: 2048)
}

extension Replicator {
    #if DEBUG
        /// Takes all for applied that a link's peer led in.
        func claimAll(_ link: PeerLink) {
            for need in repair.needs where need.link == link.number {
                for stamp in need.wanted.stamps where stamp.replica != replica {
                    let latest = executor.versions(need.partition)[stamp.replica]
                    let header = FrameHeader(
                        partition: need.partition, stamp: stamp, prev: latest, cut: .zero, dependencies: [],
                        hasAllDependencies: true, isGrouped: false)
                    _ = [UInt8]().withView { executor.receive(header, records: $0, bytes: .empty) }
                }
            }
        }
    #endif
}
