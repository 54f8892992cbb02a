/// The entry point of a node: runs a server from its settings and returns an exit status.
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2Tier

public enum ServerMain {
    /// Serves until a stop is requested, and returns the exit status.
    public static func run(_ launch: Launch) -> Int32 {
        let logger: Logger
        do {
            logger = try makeLogger(launch.settings)
        } catch {
            Terminal.printError("a2: log-file: \(error)\n")
            return ExitStatus.configuration
        }
        for note in launch.notes { logger.notice(note) }
        do {
            let peers = try launch.peerOptions()
            try CertificateFiles(launch.settings).finishReplacement()
            try launch.checkEntrances()
            try launch.refuseSecondFounding()
            for warning in launch.warnings + peers.warnings { logger.warning(warning) }
            return try serve(launch, peers, logger)
        } catch {
            logger.error("not started", ["reason": "\(error)"])
            // An operator who started it by hand looks at the terminal, not at a file.
            if !launch.settings.text(.logFile).isEmpty { Terminal.printError("a2: \(error)\n") }
            if let failure = error as? StoreFailure { return failure.exitStatus }
            return error is SettingsError ? ExitStatus.configuration : ExitStatus.network
        }
    }

    private static func makeLogger(_ settings: Settings) throws(SystemError) -> Logger {
        let path = settings.text(.logFile)
        return try Logger(
            level: LogLevel(named: settings.text(.logLevel)) ?? .notice, format: settings.text(.logFormat),
            path: path.isEmpty ? nil : path)
    }

    private static func serve(_ launch: Launch, _ peers: PeerOptions, _ logger: Logger) throws -> Int32 {
        let loaded = try launch.effectiveSettings()
        let loopCount = loaded.integer(.threads) == 0 ? Thread.coreCount : loaded.integer(.threads)
        if let text = try launch.checkMemory() {
            logger.warning("the kernel may end this process when it is full", ["reason": .text(text)])
        }
        let settings = try fitted(loaded, loopCount: loopCount, logger)
        var chosen = RuntimeSettings()
        chosen.backlog = settings.integer(.tcpBacklog)
        chosen.nodeNumber = UInt8(max(settings.integer(.nodeID), 1))
        chosen.threads = loopCount
        chosen.backlogBytes = settings.backlogCapacityBytes
        chosen.options = settings
        chosen.configurationPath = launch.configurationPath
        if !settings.flag(.ephemeral) { chosen.store = try Store.open(settings, logger) }
        let crashes = CrashReporter(directory: chosen.store?.path, logger)
        let tier = try Tier.open(settings, spillsAll: launch.spillsAll, logger)
        defer { tier?.removeFile() }
        chosen.tier = tier
        var peers = peers
        if chosen.store?.remembersPeers == true { try peers.keepLinkingWithPeers(settings) }
        peers.unauthenticatedMax = min(
            peers.unauthenticatedMax, DescriptorBudget(loopCount: loopCount).unauthenticatedLinksMax)
        chosen.peers = peers
        let runtime = try Runtime(chosen, logger)
        // The notifier's thread starts after the runtime has blocked the signals, which would otherwise end the process
        // through that thread.
        let notify = SystemNotify()
        let startup = try StartupNotifier(notify)
        let quarantine = try QuarantineKeeper(
            runtime.shared.node, chosen.store, crashed: crashes.previous?.culprit, logger)
        if quarantine.hasNewRemedy { crashes.forgetPreviousCulprit() }
        try runtime.recover(quarantine)
        try launch.loadUsers(into: runtime.shared.node.users)
        let operations = Operations(
            launch, loaded: loaded, shared: runtime.shared, addresses: runtime.addresses,
            peerAddresses: peers.access == .open ? runtime.peerAddresses : [peers.access.text], notify: notify,
            startup: startup, crashes: crashes, quarantine: quarantine)
        writeProcessID(to: settings.text(.pidfile), logger)
        defer {
            for path in [.pidfile, .unixsocket].map(settings.text) where !path.isEmpty { _ = RawFile.remove(path) }
        }
        operations.followClusterSettings()
        let audit = try AuditFile(runtime.shared.node, logger)
        defer { audit?.finish() }
        try runtime.loadSecrets(ignoresPasswordFile: !launch.settings.text(.requirepass).isEmpty)
        try runtime.start()
        operations.announceStart()
        return runtime.waitForTheEnd(operations)
    }

    /// As in Redis, a failure does not stop the node.
    private static func writeProcessID(to path: String, _ logger: Logger) {
        guard !path.isEmpty else { return }
        do throws(SystemError) { try Files.replace(path, with: Array("\(ProcessFacts.id)\n".utf8)) } catch {
            logger.warning(
                "pidfile was not written: scripts that read it will not find this node; check its directory",
                ["reason": .text(error.description)])
        }
    }

    /// The settings with as many clients as the limit of open files allows.
    private static func fitted(
        _ settings: Settings, loopCount: Int, _ logger: Logger
    ) throws(SettingsError) -> Settings {
        let wanted = settings.integer(.maxclients)
        let budget = DescriptorBudget(loopCount: loopCount)
        let (clients, limit) = budget.fit(wanted)
        if clients == wanted { return settings }
        guard clients > 0 else {
            throw SettingsError(
                place: "maxclients",
                message:
                    "a limit of \(limit) open files leaves none for clients; raise it above \(budget.uselessLimitMax), "
                    + "with ulimit -n or systemd's LimitNOFILE")
        }
        logger.warning(
            "maxclients reduced to fit the limit of open files; raise that limit with ulimit -n or LimitNOFILE",
            ["wanted": .number(wanted), "maxclients": .number(clients), "open-files": .number(limit)])
        var result = settings
        result.set(.maxclients, .integer(clients), from: settings.source(of: .maxclients))
        return result
    }
}

extension ConnectionLimits {
    /// Extracts the connection settings, at startup and after CONFIG SET.
    init(_ settings: Settings) {
        self.init()
        clientsMax = settings.integer(.maxclients)
        idleSecondsMax = settings.integer(.timeout)
        loginMillisecondsMax = Int64(settings.integer(.loginTimeout)) * 1000
        busyMilliseconds = settings.integer(.busyReplyThreshold)
        consistency = Consistency(settings)
        quorumTimeoutMilliseconds = Int64(settings.integer(.strongTimeout))
        keepAliveSeconds = settings.integer(.tcpKeepalive)
        bulkBytesMax = settings.integer(.protoMaxBulkLen)
        queryBufferBytesMax = settings.integer(.clientQueryBufferLimit)
        output = settings.outputLimits
        tlsPort = settings.integer(.tlsPort)
        httpPort = Int(settings.address(.http)?.port ?? 0)
        grpcPort = Int(settings.address(.grpc)?.port ?? 0)
        encryptsGRPC = settings.flag(.grpcTLS)
        sentinelPort = settings.integer(.sentinelPort)
        encryptsSentinel = settings.flag(.sentinelTLS)
        clientBytesMax = settings.clientBytesMax
        encryptsHTTP = settings.flag(.httpTLS)
        servesHTTPCommands = settings.flag(.httpCommands)
        isProtected = settings.flag(.protectedMode)
        ticksPerSecond = settings.integer(.hz)
    }
}

extension Settings {
    /// The size of the backlog's ring. It is a power of two, because ring offsets are masked from ever-growing
    /// positions.
    var backlogCapacityBytes: Int {
        var bytes = integer(.backlogBytes)
        // Keep the default small beside maxmemory. A node that catches up fills the ring so fast that all of it is
        // resident, in addition to maxmemory.
        if source(of: .backlogBytes) == .standard, integer(.maxmemory) > 0 {
            bytes = min(bytes, max(integer(.maxmemory) / 32, 16 << 20))
        }
        return 1 << (Int.bitWidth - (bytes - 1).leadingZeroBitCount)
    }

    /// Nil if the option is empty or not an address.
    func address(_ option: Option) -> (host: String, port: UInt16)? {
        let address = text(option)
        guard let colon = address.lastIndex(of: ":"), let port = UInt16(address[colon...].dropFirst()), port > 0
        else { return nil }
        return (colon == address.startIndex ? "127.0.0.1" : address[..<colon].filter { !"[]".contains($0) }, port)
    }
}
