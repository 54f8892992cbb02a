/// The interface of the voting thread and its disk thread to all other threads. Both start with the first keyspace.
import A2Base
import A2Consensus
import A2NodeState
import A2OS
import A2Replication
import A2Storage
import Synchronization

enum VotingThreadMessage: Sendable {
    case input(ConsensusInput)
    case disk([DiskReply])
    case link(DirectLink)
    case peers(DirectPeers)
}

enum StrongDiskMessage: Sendable {
    case requests([DiskRequest])
    case end
}

final class VotingControl: Sendable {
    typealias Listener = @Sendable ([ConsensusEvent]) -> Void

    /// The parts of the process that the threads need.
    struct Host: Sendable {
        /// This node's id and region. They are read when the threads start, after the node has joined its cluster.
        let identity: @Sendable () -> (node: UInt8, region: String)
        let uncommittedBytesMax: @Sendable () -> Int
        let electionMilliseconds: @Sendable () -> Int64
        /// Whether the format level lets a voter report the age of its last entry.
        let reportsEntryAge: @Sendable () -> Bool
        let memory: @Sendable (inout VoterMemoryGauge) -> VoterMemory
        let scrubSeconds: @Sendable () -> Int
        let retention: @Sendable (_ diskUsedPercent: Int) -> (retention: SnapshotRetention, isCrowded: Bool)
        /// The removed keyspaces whose folders the backup no longer needs. Nil if the node sends no backups.
        let takeShippedKeyspaces: @Sendable () -> [KeyspaceID]?
        /// Nil on a node without a disk.
        let directory: String?
        let peers: PeerControl
        let logger: Logger
    }

    let mailbox: Mailbox<VotingThreadMessage>
    let diskMailbox: Mailbox<StrongDiskMessage>
    let hasRetired = Atomic<Bool>(false)
    let isDiskRunning = Atomic<Bool>(false)
    let host: Host
    private let isStarted = Atomic<Bool>(false)
    private let isRetiring = Atomic<Bool>(false)
    private let listenerBox = Guarded<Listener>({ _ in })
    private let statusBox = Guarded<[KeyspaceStatus]>([])

    /// How long an orderly stop waits until other voters own this node's keyspaces; longer without a disk, since the
    /// keys are copied too. `closeMillisecondsMax` is how long it then waits for the disk.
    private var retireMillisecondsMax: Int64 { host.directory == nil ? 60_000 : 2500 + 5 * Int64(statuses.count) }
    private static let closeMillisecondsMax: Int64 = 10_000

    init(_ host: Host) throws(SystemError) {
        self.host = host
        mailbox = Mailbox(try WakeUp())
        diskMailbox = Mailbox(try WakeUp())
    }

    /// The statuses of the keyspaces as the voting thread last published them, at most a tenth of a second ago.
    var statuses: [KeyspaceStatus] {
        get { statusBox.withLock { $0 } }
        set { statusBox.withLock { $0 = newValue } }
    }

    var listener: Listener { listenerBox.withLock { $0 } }

    /// Call before the first `post`. The listener runs on the voting thread, and must only pass the events on.
    func setListener(_ listener: @escaping Listener) { listenerBox.withLock { $0 = listener } }

    func post(_ input: ConsensusInput) {
        mailbox.post(.input(input))
        startOnce()
    }

    func post(_ inputs: [ConsensusInput]) {
        guard !inputs.isEmpty else { return }
        mailbox.post(contentsOf: inputs.lazy.map { .input($0) })
        startOnce()
    }

    func adopt(_ link: DirectLink) {
        mailbox.post(.link(link))
        startOnce()
    }

    private func startOnce() {
        guard !isStarted.load(ordering: .relaxed), !isStarted.exchange(true, ordering: .acquiringAndReleasing) else {
            return
        }
        isDiskRunning.store(true, ordering: .releasing)
        do {
            _ = try Thread.start(name: "a2-strong-disk") { [self] in runDisk() }
            _ = try Thread.start(name: "a2-voting") { [self] in
                while true {
                    do throws(SystemError) { try VotingThread(self).run() } catch {
                        do throws(SystemError) { try error.awaitDescriptor() } catch { giveUp(error) }
                    }
                }
            }
        } catch { giveUp(error) }
    }

    private func giveUp(_ error: SystemError) -> Never {
        preconditionFailure("the threads of the strong keyspaces could not start: \(error)")
    }

    // MARK: The disk thread

    private func runDisk() {
        do throws(StorageError) {
            if let directory = host.directory {
                let store = StrongStore(in: directory, on: SystemDisk.awaitingDescriptors)
                store.runLanes = WorkerPool(name: "a2-sync").run
                try serve(store)
            } else {
                try serve(StrongStore(in: "/", on: MemoryDisk(), segmentBytes: 1 << 20))
            }
        } catch { LogControl.die(error, host.logger) }
        isDiskRunning.store(false, ordering: .releasing)
    }

    /// The loop of the disk thread. The requests that arrive during one sync share the next.
    private func serve(_ store: StrongStore) throws(StorageError) {
        var nextMaintenance = MonotonicTime.distantPast
        var scrubs = ScrubSchedule()
        while true {
            if case let now = SystemClock.monotonicTime, now >= nextMaintenance {
                nextMaintenance = now + 1000
                if scrubs.takeDue(intervalSeconds: host.scrubSeconds()) { store.beginScrub() }
                let history = host.directory.map { host.retention(MachineFacts.diskUsedPercent($0) ?? 0) }
                try store.maintain(history?.retention)
                if let history {
                    try store.releaseRetired(shipped: host.takeShippedKeyspaces(), isCrowded: history.isCrowded)
                }
            }
            diskMailbox.wakeUp.wait(timeoutMilliseconds: store.isWaiting ? 250 : 1000)
            var requests: [DiskRequest] = []
            var isEnding = false
            for message in diskMailbox.takeAll() {
                if case .requests(let more) = message { requests += more } else { isEnding = true }
            }
            // Backups may have been scheduled since the last maintenance, and then need the folder of a removed keyspace.
            if host.directory != nil,
                requests.contains(where: { if case .remove = $0.operation { true } else { false } })
            {
                try store.releaseRetired(shipped: host.takeShippedKeyspaces(), isCrowded: false)
            }
            let replies = try store.perform(requests, unixMilliseconds: SystemClock.clusterMilliseconds) { [mailbox] in
                mailbox.post(.disk($0))
            }
            if !replies.isEmpty { mailbox.post(.disk(replies)) }
            if isEnding { return try store.close() }
        }
    }

    // MARK: An orderly stop

    /// Begins to hand the keyspaces of this node over to other voters.
    func retire() {
        if !isRetiring.exchange(true, ordering: .relaxed) { mailbox.post(.input(.retire)) }
    }

    /// Whether a stop that began at this time still waits for hand-overs.
    func isHandingOver(since: MonotonicTime) -> Bool {
        isStarted.load(ordering: .acquiring) && isRetiring.load(ordering: .relaxed)
            && !hasRetired.load(ordering: .acquiring)
            && SystemClock.monotonicTime < since + retireMillisecondsMax
    }

    /// Tells the disk thread to close the keyspaces' logs, and waits up to `closeMillisecondsMax` for it. `pause`
    /// sleeps for a few milliseconds.
    func end(pause: () -> Void) {
        guard isStarted.load(ordering: .acquiring) else { return }
        diskMailbox.post(.end)
        let end = SystemClock.monotonicTime + Self.closeMillisecondsMax
        while isDiskRunning.load(ordering: .acquiring), SystemClock.monotonicTime < end { pause() }
    }
}
