/// The reasons for which a run may have an error, a delay, a stale answer or a loss.
///
/// Each is one sentence of a2-guarantees(7). `ExcuseTests` checks that the page has it, and that a case just outside it fails.

enum Excuse: String, CaseIterable, Sendable {
    // Errors and delays.
    case failedNode, onlyCopyOrVote, takeover, halfFailure, brokenLink, returningLink, slowness, memoryLimit
    case noCopy, noQuorum, secondLostCopy, unnoticedFailure, recovery, eviction, undecidedSwitch, stuckMigration,
        everyMember, hungDiskDuringMoves
    // Stale answers.
    case failedHolder, twoHomes, recentWrite, olderState
    // Losses.
    case unsyncedWrites, unsentWrites
    // Restores.
    case inexactTime, lackingBackup, unknownSigner

    var sentence: String {
        switch self {
        case .failedNode: "The clients of a failed node have to connect to another one."
        case .onlyCopyOrVote:
            "The clients of other nodes see no error, unless a key's only copy or a vote that its quorum needs is on that node."
        case .takeover:
            "Spread keys, quorum commands and strong keys work again within 15 seconds and without an operator, if they have a copy or a vote to spare."
        case .halfFailure:
            "The clients of the other nodes are served normally again within five seconds, if there is a copy or a vote to spare."
        case .hungDiskDuringMoves:
            "A disk that hangs while members or partitions are changing can cost them seven seconds"
        case .brokenLink: "A third member carries it within three seconds."
        case .returningLink: "A write that is on its way when the link breaks, or when it returns, gets UNCERTAIN."
        case .slowness: "The commands that need that disk or link run at its pace, and can fail."
        case .memoryLimit: "The node delays or rejects the commands that it runs, also for the clients of other nodes."
        case .noCopy: "A running node serves a CRDT key if it has a copy or reaches one."
        case .noQuorum:
            "A quorum command needs a majority of the key's copies in the region, and a strong key needs a quorum of its voters."
        case .unnoticedFailure:
            "Unless `--fsync always` is set, a holder that crashes within six seconds of losing contact with another has no vote until a quorum answers it."
        case .secondLostCopy:
            "So do quorum commands if a second holder loses its disk, or a write to its log is torn, before a substitute has its vote."
        case .recovery: "When a failure ends, the commands that it has stopped work again within 15 seconds."
        case .eviction: "While eviction falls behind, writes can get OOM for up to five seconds."
        case .undecidedSwitch: "A node that cannot learn the decision refuses their commands."
        case .stuckMigration:
            "If a member fails during a switch, commands can wait or fail until it has returned and reached the others."
        case .everyMember: "A command or a tool that changes the whole cluster can fail while any member is disturbed."
        case .failedHolder: "A client may then miss its own latest writes until the failed node returns."
        case .twoHomes: "Until then, and during a network partition, a key can have two homes."
        case .recentWrite:
            "A read may miss recent writes of other nodes, and a condition such as NX holds only on the node that tests it."
        case .olderState: "Until it is ready, it can answer reads from the older state."
        case .unsyncedWrites:
            "With the default, everysec, the node can lose its last two seconds of writes, except those that had reached a peer."
        case .unsentWrites: "Writes that had reached a peer are kept, and the replacement fetches them."
        case .inexactTime:
            "The cluster's time is the median of the clocks that a node has heard, so it is right while most of them are"
        case .unknownSigner: "If no earlier backup knows the keys of the successors, a restore asks for"
        case .lackingBackup:
            "If the backup of a member ends earlier, the list names that member and that time, and its later writes are restored only if they had reached another node."
        }
    }
}
