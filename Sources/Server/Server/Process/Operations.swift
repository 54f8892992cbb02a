/// The main thread's routine work: checking health and certificates, reloading and rewriting the settings, reopening
/// the log file, and notifying the service manager.
import A2AdminCommands
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Options
import Synchronization

final class Operations {
    let shared: ProcessState
    private let logger: Logger
    private let notify: SystemNotify
    private let startup: StartupNotifier
    private let crashes: CrashReporter
    private let quarantine: QuarantineKeeper
    private var launch: Launch
    /// The settings as last read, including the password. A reload is compared with them.
    private var loaded: Settings
    /// The addresses of the client listeners, such as "127.0.0.1:6379".
    private let addresses: [String]
    /// The addresses of the peer port.
    private let peerAddresses: [String]
    private let start = SystemClock.monotonicTime
    private var watch: LoopWatch
    private var nextBeat: MonotonicTime
    private var nextHealthCheck: MonotonicTime = .zero
    private var nextCertificateLook: MonotonicTime = .zero
    private var nextConfigurationCheck: MonotonicTime = .zero
    private var checkedContents: [[UInt8]?] = []
    private var announcedStatus = ""
    private var clusterSettings = ClusterSettings()
    private var backupThread: Thread?

    init(
        _ launch: Launch, loaded: Settings, shared: ProcessState, addresses: [String], peerAddresses: [String],
        notify: SystemNotify, startup: StartupNotifier, crashes: CrashReporter, quarantine: QuarantineKeeper
    ) {
        self.launch = launch
        self.loaded = loaded
        self.shared = shared
        self.addresses = addresses
        self.peerAddresses = peerAddresses
        self.notify = notify
        self.startup = startup
        self.crashes = crashes
        self.quarantine = quarantine
        logger = shared.logger
        let now = SystemClock.monotonicTime
        watch = LoopWatch(loopCount: shared.counters.count, now: now)
        nextBeat = now
    }

    // MARK: Startup and shutdown

    func announceStart() {
        crashes.publish(to: shared.node)
        quarantine.announce()
        let settings = shared.node.settings
        warnIfExposed()
        if let notice = Version.slowBuildNotice { logger.notice("this build is \(notice)") }
        logger.notice(
            "serving",
            [
                "version": .text(Version.number), "pid": .number(Int(ProcessFacts.id)),
                "node": .text(settings.nodeName), "addresses": .text(addresses.joined(separator: " ")),
                "peer-addresses": .text(peerAddresses.joined(separator: " ")),
                "threads": .number(shared.counters.count), "maxmemory": .number(settings.integer(.maxmemory)),
                "maxclients": .number(settings.integer(.maxclients)),
                "config": .text(launch.configurationPath ?? "none"),
            ])
    }

    /// Checks the node's health, and reports its status to systemd. Returns the monotonic time of the next call. The
    /// main thread does this, because no client or peer can keep it busy.
    func watchHealth(now: MonotonicTime) -> MonotonicTime {
        // Skip the checks during shutdown, when the ended loops would be reported as a problem.
        if shared.isDraining.load(ordering: .relaxed) { return now + 1000 }
        if now >= nextHealthCheck {
            nextHealthCheck = now + 1000
            crashes.age(on: shared.node)
            if quarantine.announceAdopted() { shared.log?.snapshots.ask() }
            quarantine.keep()
            checkConfiguration(now: now)
            shared.node.sampleHealth(unixMilliseconds: SystemClock.wallMilliseconds)
        }
        guard notify.isSupervised else { return nextHealthCheck }
        let obstacle = shared.node.serviceVerdict().obstacle
        if startup.isWaiting, let obstacle, obstacle.cause == .starting {
            startup.wait(for: obstacle.text)
            return now + 50
        }
        // Other obstacles appear only in the status text: a systemd unit cannot stop being ready, and a restart would
        // not cure them.
        let status = obstacle.map { "not ready: " + $0.text } ?? "serving on " + addresses.joined(separator: ", ")
        if startup.isWaiting {
            startup.end()
            notify.send(.ready, .status(status))
        } else if status != announcedStatus {
            notify.send(.status(status))
        }
        announcedStatus = status
        return nextHealthCheck
    }

    private func warnIfExposed() {
        guard shared.node.users.standard.admitsAll else { return }
        if shared.node.settings.text(.tlsAuthClientsUser) != "off" {
            logger.warning(
                "tls-auth-clients-user is set, but any client can log in as the default user without a password: set password-file"
            )
        }
        if let warning = Exposure(addresses: addresses, settings: shared.node.settings).warning {
            logger.warning(warning.text, ["addresses": .text(warning.addresses.joined(separator: " "))])
        }
    }

    func announceShutdown(_ reason: String) {
        startup.end()
        notify.send(.stopping)
        logger.notice(
            "shutting down",
            ["reason": .text(reason), "clients": .number(shared.clientCount.load(ordering: .relaxed))])
    }

    /// Saves the quarantine, and logs that the node has stopped. `since` is when the shutdown
    /// began.
    func announceEnd(_ reason: String, since: MonotonicTime) {
        quarantine.keep()
        let now = SystemClock.monotonicTime
        let clients = shared.clientCount.load(ordering: .relaxed)
        let fields: KeyValuePairs<String, LogField> = [
            "reason": .text(reason), "duration-ms": .number(Int(now - since)),
            "uptime-s": .number(Int((now - start) / 1000)), "clients-cut-off": .number(clients),
        ]
        if clients > 0 { logger.warning("stopped", fields) } else { logger.notice("stopped", fields) }
    }

    // MARK: Settings

    func followClusterSettings() { clusterSettings.follow(on: shared.node, own: loaded, logger: logger) }

    /// Starts the backup thread once a backup store is set, which most nodes never have. After a failure, the next call
    /// tries again.
    func startBackupsIfScheduled() {
        guard backupThread == nil, !shared.node.settings.text(.backupTo).isEmpty else { return }
        backupThread = try? Thread.start(name: "a2-backup") { [shared, start] in
            BackupThread(
                shared.node, log: shared.log, logger: shared.logger, processStart: start
            ).run()
        }
    }

    /// SIGHUP: applies the settings that have changed in their sources since the last read, so a CONFIG SET stays in
    /// effect until its source changes too. An unreadable source changes nothing.
    func reload() {
        let isReady = !startup.isWaiting
        if isReady { notify.send(.reloading(monotonicMicroseconds: SystemClock.monotonicNanoseconds / 1000)) }
        defer { if isReady { notify.send(.ready) } }
        nextCertificateLook = .zero
        do {
            let fresh = try launch.reloaded()
            let settings = try fresh.effectiveSettings()
            let differing = OptionTable.rows.map(\.option).filter {
                $0.isReloadable && settings[$0] != loaded[$0] && !clusterSettings.governs($0)
            }
            let changed = try shared.node.reload(differing, from: settings)
            launch = fresh
            loaded = settings
            logReload(changed)
        } catch {
            let reason = (error as? ChangeError)?.reply ?? "\(error)"
            logger.error(
                "the configuration was not reloaded: the previous settings remain in effect; fix the error and send SIGHUP again",
                ["reason": .text(reason)])
        }
    }

    /// Reads the configuration as the next start would, and reports a failure to the health monitor. It skips the check
    /// if a file is a pipe, which can be read only once.
    private func checkConfiguration(now: MonotonicTime) {
        guard now >= nextConfigurationCheck else { return }
        nextConfigurationCheck = now + 5000
        let paths = [launch.configurationPath ?? "", loaded.text(.passwordFile)].filter { !$0.isEmpty }
        let readPaths = paths + [loaded.text(.peerSecretFile)]
        guard !paths.isEmpty,
            !readPaths.contains(where: { ["/dev/", "/proc/"].contains(where: $0.hasPrefix) || Files.isPipe($0) }),
            MachineFacts.descriptorShortage == nil
        else { return }
        let contents = paths.map { try? Files.read($0) }
        // After a failure, check again even without a change, because the fix may be in a file that the configuration
        // only names.
        let hasFailed = shared.node.health.startObstacles.withLock { $0["configuration"] != nil }
        guard exchange(&checkedContents, with: contents) != contents || hasFailed else { return }
        var failure: String?
        do {
            let fresh = try launch.reloaded()
            _ = try fresh.password()
            _ = try fresh.checkMemory()
            try fresh.checkEntrances()
            _ = try fresh.peerOptions()
        } catch { failure = "\(error)" }
        shared.node.health.startObstacles.withLock { [failure] in $0["configuration"] = failure }
    }

    private func logReload(_ changed: [Option]) {
        let running = shared.node.settings
        let waiting = OptionTable.rows.filter {
            !$0.option.isReloadable && !$0.isCommandLineOnly && loaded[$0.option] != running[$0.option]
        }
        if !waiting.isEmpty {
            logger.warning(
                "these options cannot change while the node runs: restart it to apply them",
                ["options": .text(waiting.map(\.name).joined(separator: ", "))])
        }
        if changed.contains(where: { [.requirepass, .passwordFile, .protectedMode].contains($0) }) { warnIfExposed() }
        let names = changed.map { $0.row.isRedacted ? $0.name : "\($0.name)=\(running[$0].text)" }
        logger.notice(
            "configuration reloaded",
            [
                "config": .text(launch.configurationPath ?? "none"),
                "changed": .text(names.isEmpty ? "nothing" : names.joined(separator: ", ")),
            ])
    }

    /// Runs CONFIG REWRITE for every requesting client. It runs here so that no loop blocks on the disk for it.
    func rewriteConfiguration() {
        for reply in shared.takeRewriteRequests() { reply.complete(failure: rewriteOnce()) }
    }

    /// Rewrites the configuration file, and returns the error reply or nil. Settings that CONFIG SET has not changed
    /// are written as their source has them: neither the password from password-file nor a lowered maxclients belongs
    /// there.
    private func rewriteOnce() -> String? {
        guard let path = launch.configurationPath else { return "ERR The server is running without a config file" }
        let running = shared.node.settings
        var settings = launch.settings
        settings.adoptChanges(of: running)
        do {
            try launch.rewriteConfiguration(with: settings)
        } catch {
            logger.error(
                "the configuration file was not rewritten: a restart would lose the changes of CONFIG SET; fix the cause and run CONFIG REWRITE again",
                ["reason": "\(error)"])
            return "ERR Rewriting config file: \(error)"
        }
        // The next SIGHUP compares with the file as it is now, and reports a missing password file itself.
        if let fresh = try? launch.reloaded(), let settings = try? fresh.effectiveSettings() {
            launch = fresh
            loaded = settings
        }
        logger.notice("configuration file rewritten", ["config": .text(path)])
        return nil
    }

    /// Reloads the TLS files if they have changed. Returns the monotonic time of the next call; nil without a TLS port.
    func watchCertificates() -> MonotonicTime? {
        guard shared.limits.tlsPort != 0 else { return nil }
        let now = SystemClock.monotonicTime
        if now >= nextCertificateLook {
            let failure = shared.certificates.look(shared.node.settings)
            shared.node.health.startObstacles.withLock { $0["certificate"] = failure }
            nextCertificateLook = now + CertificateWatch.intervalMilliseconds
        }
        return nextCertificateLook
    }

    // MARK: Logging and the watchdog

    /// SIGUSR1.
    func reopenLog() {
        do throws(SystemError) {
            try logger.reopen()
            logger.notice("log file reopened")
        } catch {
            logger.error(
                "the log file was not reopened: logging continues in the old file; fix the cause and send SIGUSR1 again",
                ["reason": .text(error.description)])
        }
    }

    /// Notifies the service manager's watchdog, unless a loop is stalled. Returns when to be called again, nil for
    /// never.
    func beat(now: MonotonicTime) -> MonotonicTime? {
        guard let interval = notify.watchdogIntervalMilliseconds, notify.isSupervised else { return nil }
        if now < nextBeat { return nextBeat }
        nextBeat = now + Int64(interval)
        // Read these before the turn counts. In the other order, a loop that returns from the disk between the two
        // reads would have an old count and no excuse, and would look stalled.
        let atDisk = shared.counters.indices.filter { shared.counters[$0].isAtDisk.load(ordering: .acquiring) }
        let turns = shared.counters.map { $0.turns.load(ordering: .relaxed) }
        let wasStalled = watch.isStalled
        let stalled = watch.look(turns, excusing: Set(atDisk), now: now)
        // During shutdown, a loop that has served its last client stops turning.
        if stalled.isEmpty || shared.isDraining.load(ordering: .relaxed) {
            notify.send(.watchdog)
        } else if !wasStalled {
            let names = stalled.map { "a2-loop-\($0)" }.joined(separator: ", ")
            logger.error(
                "event loops are stalled: watchdog notifications have stopped, so systemd may restart this node; check for CPU starvation, swapping and slow commands",
                ["loops": .text(names)])
        }
        return nextBeat
    }
}

extension Option {
    /// Whether SIGHUP applies a new value. It does not for `port` and `bind`, although CONFIG SET can change them.
    fileprivate var isReloadable: Bool { row.isChangeable && self != .port && self != .bind || self == .passwordFile }
}

extension Launch {
    /// The settings with the password in requirepass, however it was given, so that CONFIG SET requirepass changes it.
    func effectiveSettings() throws(SettingsError) -> Settings {
        var result = settings
        result.usableMemoryBytes = ProcessFacts.usableMemoryBytes
        if settings.hasTier, settings.source(of: .maxmemory) == .standard {
            result.set(.maxmemory, .text("50%"), from: .standard)
        }
        result.set(.requirepass, .text(try password() ?? ""), from: settings.source(of: .requirepass))
        return result
    }

    /// Throws if `maxmemory` does not fit into an explicit `memory-limit`. Returns the reason for a warning otherwise.
    public func checkMemory() throws(SettingsError) -> String? {
        guard let (text, isFatal) = try effectiveSettings().memoryShares.shortage else { return nil }
        if isFatal { throw SettingsError(place: "memory-limit", message: text) }
        return text
    }
}
