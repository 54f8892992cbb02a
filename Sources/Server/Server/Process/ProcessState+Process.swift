/// The node's interface to the process: its identity, its resource readings, and the effects of CONFIG SET.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2TLS
import Synchronization

/// A late-bound reference to the `ProcessState`, which is created after the node that needs it.
final class SharedBox: Sendable {
    private let box = Guarded<ProcessState?>(nil)

    func fill(_ shared: ProcessState) { box.withLock { $0 = shared } }

    var counters: [LoopCounters] { box.withLock { $0?.counters ?? [] } }

    var shared: ProcessState? { box.withLock { $0 } }

    var peers: PeerControl? { box.withLock { $0?.peers } }

    var logger: Logger? { box.withLock { $0?.logger } }

    var certificate: Certificate? { box.withLock { $0 }?.certificates.context?.certificate }

    func adoptSettings(_ changed: [Option]) { box.withLock { $0 }?.adoptSettings(changed) }
}

extension ProcessInterface {
    init(_ box: SharedBox, _ memory: MemoryThread, port: Int, peerPort: Int, loopCount: Int) {
        self.init()
        readings = {
            var readings = ProcessReadings(box.counters, port: box.shared?.bound.withLock { $0?.port } ?? port)
            readings.keyMigrationConnections = box.shared?.keyMigrator.idleCount ?? 0
            readings.peerPort = peerPort
            readings.freePageBytes = memory.freeBytes
            readings.certificate = box.certificate.map { ($0.fingerprint, $0.secondsLeft, $0.lifetimeSeconds) }
            readings.issuer = box.shared?.certificates.earliestIssuer
            readings.monitorCount = box.shared?.monitorCount.load(ordering: .relaxed) ?? 0
            readings.hasStalledLoop = box.shared?.allLoopsTurn == false
            readings.peerInputBytes = box.peers?.inputBytes.load(ordering: .relaxed) ?? 0
            readings.peerOutputBytes = box.peers?.outputBytes.load(ordering: .relaxed) ?? 0
            return readings
        }
        traffic = {
            var sum = (inputBytes: UInt64(0), outputBytes: UInt64(0))
            for loop in box.counters {
                sum.inputBytes &+= loop.inputBytes.load(ordering: .relaxed)
                sum.outputBytes &+= loop.outputBytes.load(ordering: .relaxed)
            }
            return sum
        }
        keyspaceStatuses = { box.shared?.voting.statuses ?? [] }
        reserveForMerge = { partition in
            // The wait can be short, and even fail: the partition's lock still keeps out a loop that has not been told.
            guard let shared = box.shared, let reserver = try? PartitionReserver(.merge(partition: partition)) else {
                return {}
            }
            reserver.reserve(PartitionSet(partition), at: shared.mailboxes, patienceMilliseconds: 20)
            // A loop that got the end together with the next reservation would run no waiting command between the two.
            return { reserver.reserve(nil, at: shared.mailboxes, patienceMilliseconds: 20) }
        }
        makeSpool = { box.shared?.voting.host.directory.flatMap { try? Spool(SpoolFile(in: $0)) } }
        onConfigurationChange = { _, changed in box.adoptSettings(changed) }
        onSourceChange = {
            box.shared?.followerWakeUp.signal()
            for mailbox in box.shared?.mailboxes ?? [] { mailbox.post(.migrationChanged) }
        }
        onRecordsChange = {
            box.shared?.stop.wakeUp.signal()
            box.shared?.secrets?.joiners.wakeUp.signal()
        }
        let budget = DescriptorBudget(loopCount: loopCount)
        objection = { settings, changed in
            if settings.integer(.tlsPort) != 0, let option = changed.first(where: \.isOfTLS) {
                do throws(TLSFailure) { _ = try TLSContext(serving: settings) } catch {
                    return .refused(option.name, reason: "Unable to update TLS configuration: \(error)")
                }
            }
            if changed.contains(.requirepass), let objection = box.objectionToPassword(settings) { return objection }
            if changed.contains(.maxclients), let objection = budget.objection(settings.integer(.maxclients)) {
                return objection
            }
            if let objection = settings.objectionToMemory(changing: changed) { return objection }
            if changed.contains(.copies), settings.copies != nil, let objection = box.objectionToCopies() {
                return objection
            }
            if changed.contains(.peerAdmission), let objection = box.objectionToAdmission(settings) { return objection }
            // This check comes last, because it actually moves the listeners.
            return box.moveListeners(settings, changed, hasPeerPort: peerPort != 0)
        }
        events = { box.logger?.events.all ?? [] }
        releaseMemory = {
            ProcessFacts.trimHeap()
            memory.purgeAll()
        }
        log = { level, text in box.logger?.log([.debug, .info, .notice, .warning][level], text) }
        useSystem()
    }

    /// The parts that need no state of the process.
    private mutating func useSystem() {
        wallMicroseconds = { SystemClock.wallMicroseconds }
        monotonicTime = { SystemClock.monotonicTime }
        rawMilliseconds = { SystemClock.rawMilliseconds }
        let ticks: UInt64 = 1 << 30
        nanosecondsPerTick = Double(TickScale().nanoseconds(ticks)) / Double(ticks)
        shiftWallClock = { SimulatedFaults.shiftWallClock(milliseconds: $0) }
        simulateDisk = { SimulatedFaults.setDisk(isFull: $0) }
        hangDisk = {
            SystemDisk.hangEndMilliseconds.store((SystemClock.monotonicTime + $0).milliseconds, ordering: .relaxed)
        }
        descriptorShortage = { MachineFacts.descriptorShortage }
        freeDescriptorCount = {
            // The kernel hands out the lowest free descriptor, so all below it are in use.
            guard case let limit = MachineFacts.descriptorLimit, limit < .max, let lowest = try? WakeUp() else {
                return nil
            }
            return limit - Int(lowest.descriptor)
        }
        secretBytes = { Entropy.bytes($0) }
        readFile = { (path) throws(ValueError) in
            do throws(SystemError) { return try Files.read(path) } catch { throw ValueError(error.description) }
        }
        replaceFile = { (path, contents) throws(ValueError) in
            do throws(SystemError) { try Files.replace(path, with: contents, permissions: 0o600) } catch {
                throw ValueError(error.description)
            }
        }
    }
}

extension SharedBox {
    fileprivate func moveListeners(_ settings: Settings, _ changed: [Option], hasPeerPort: Bool) -> ChangeError? {
        guard let option = changed.first(where: { $0 == .port || $0 == .bind }) else { return nil }
        if changed.contains(.port), hasPeerPort {
            return .refused(Option.port.name, reason: "peers give this port to clients: restart the node to change it")
        }
        return shared?.moveListeners(to: settings, because: option)
    }

    fileprivate func objectionToPassword(_ settings: Settings) -> ChangeError? {
        guard !settings.text(.requirepass).isEmpty else { return nil }
        return shared?.node.objectionToPassword(settings).map { .refused(Option.requirepass.name, reason: $0) }
    }

    fileprivate func objectionToCopies() -> ChangeError? {
        guard let shared, !shared.node.cluster.holdings.isSpread else { return nil }
        guard shared.node.cluster.source.report.order == nil else {
            return .refused(
                Option.copies.name,
                reason: "the cluster follows a Redis server: finish a2 migrate, or run REPLICAOF NO ONE")
        }
        return nil
    }

    /// Refuses to require invitations while a member has no listed key. That member would lose its links, and the
    /// change could be undone there only over those links.
    fileprivate func objectionToAdmission(_ settings: Settings) -> ChangeError? {
        guard settings.demandsInvitation, let shared else { return nil }
        let keys = shared.node.cluster.records.current.nodeKeys
        let names = shared.node.cluster.withLock { $0.peers.filter(\.isPresent).map(\.name) }
        guard let name = shared.secrets == nil ? "this node" : names.first(where: { keys.validKeys(of: $0).isEmpty })
        else { return nil }
        return .refused(Option.peerAdmission.name, reason: "\(name) has no key: start it with --peer-key-file")
    }
}

extension DescriptorBudget {
    fileprivate func objection(_ wanted: Int) -> ChangeError? {
        let (clients, _) = fit(wanted)
        if clients == wanted { return nil }
        return .refused(
            Option.maxclients.name,
            reason: "The operating system is not able to handle the specified number of clients, try with \(clients)")
    }
}

extension ProcessReadings {
    fileprivate init(_ loops: [LoopCounters], port: Int) {
        self.init()
        self.port = port
        residentBytes = ProcessFacts.residentBytes
        let times = ProcessFacts.cpuTimes
        userCPUMicroseconds = times.userMicroseconds
        systemCPUMicroseconds = times.systemMicroseconds
        let children = ProcessFacts.childrenCPUTimes
        childrenUserCPUMicroseconds = children.userMicroseconds
        childrenSystemCPUMicroseconds = children.systemMicroseconds
        // The loop that accepts is what Redis calls its main thread.
        mainThreadUserCPUMicroseconds = loops.first?.userCPUMicroseconds.load(ordering: .relaxed) ?? 0
        mainThreadSystemCPUMicroseconds = loops.first?.systemCPUMicroseconds.load(ordering: .relaxed) ?? 0
        for loop in loops {
            connectedClients += loop.clients.load(ordering: .relaxed)
            blockedClients += loop.blockedClients.load(ordering: .relaxed)
            connectionsReceived &+= loop.connectionsReceived.load(ordering: .relaxed)
            connectionsRejected &+= loop.connectionsRejected.load(ordering: .relaxed)
            handshakesFailed &+= loop.handshakesFailed.load(ordering: .relaxed)
            clientsEvicted &+= loop.clientsEvicted.load(ordering: .relaxed)
            inputBytes &+= loop.inputBytes.load(ordering: .relaxed)
            outputBytes &+= loop.outputBytes.load(ordering: .relaxed)
            reads &+= loop.reads.load(ordering: .relaxed)
            writes &+= loop.writes.load(ordering: .relaxed)
            clientBytes += loop.clientBytes.load(ordering: .relaxed)
            oldestWait = loop.oldestWait.withLock { $0 }?.merged(with: oldestWait) ?? oldestWait
            stuckReader = loop.stuckReader.withLock { $0 }?.older(stuckReader) ?? stuckReader
            clientOrigins.merge(loop.clientOrigins.withLock { $0 })
            loopCPUMicroseconds += loop.userCPUMicroseconds.load(ordering: .relaxed)
            loopCPUMicroseconds += loop.systemCPUMicroseconds.load(ordering: .relaxed)
            loopTurns &+= loop.turns.load(ordering: .relaxed)
            inputBufferBytesMax = max(inputBufferBytesMax, loop.inputBufferBytesMax.load(ordering: .relaxed))
            outputBufferBytesMax = max(outputBufferBytesMax, loop.outputBufferBytesMax.load(ordering: .relaxed))
        }
    }
}

extension NodeIdentity {
    init(_ settings: Settings, loopCount: Int, configurationPath: String?) {
        self.init()
        runID = (0..<5).map { _ in Self.digits(Entropy.seed) }.joined()
        startMilliseconds = SystemClock.wallMilliseconds
        processID = Int(ProcessFacts.id)
        systemName = ProcessFacts.systemName
        executable = ProcessFacts.executablePath
        configurationFile = configurationPath ?? ""
        physicalMemoryBytes = ProcessFacts.physicalMemoryBytes
        self.loopCount = loopCount
    }

    /// Eight hex digits of a random number.
    private static func digits(_ number: UInt64) -> String {
        let text = String(number & 0xFFFF_FFFF, radix: 16)
        return String(repeating: "0", count: 8 - text.count) + text
    }
}

extension Settings {
    fileprivate func objectionToMemory(changing changed: [Option]) -> ChangeError? {
        if changed.contains(.memoryLimit), case let resident = ProcessFacts.residentBytes,
            1..<max(resident, 1) ~= integer(.memoryLimit)
        {
            return .refused(
                Option.memoryLimit.name,
                reason: "the process has \(String(humanBytes: resident)) already: first lower maxmemory, or delete keys"
            )
        }
        if changed.contains(.maxmemory), self[.maxmemory] == .integer(0), !text(.tierDir).isEmpty {
            return .refused(Option.maxmemory.name, reason: "tier-dir requires a maxmemory above 0")
        }
        guard let option = changed.first(where: { $0 == .maxmemory || $0 == .memoryLimit }),
            let shortage = memoryShares.shortage, shortage.isFatal
        else { return nil }
        return .refused(option.name, reason: shortage.text)
    }
}

extension Spool {
    fileprivate init(_ file: SpoolFile) {
        self.init(
            append: { (try? file.append($0)) != nil },
            map: { file.map().map { LargeBody($0) { RawFile.unmap($0.start, length: $0.count) } } })
    }
}
