/// `a2 bench linearizable`: records what concurrent clients see under faults, and checks that one server could have
/// given all those replies.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport
import Synchronization

struct LinearizableVerb {
    let options: BenchOptions
    let interruption: StopSignals?

    private static let defaultSeconds = 30.0
    /// Longer than an election takes, so that a new owner serves while the old one is away.
    private static let faultSeconds = 3.0
    private static let quietSeconds = 1.5

    private final class StopFlag: Sendable {
        let isSet = Atomic(false)
    }

    func run() throws(ToolFailure) -> Int32 {
        let cluster = try options.localLayout.map { layout throws(ToolFailure) in try LocalCluster(layout) }
        let targets = cluster?.targets ?? options.targets
        try waitUntilReady(cluster)
        var nodes: [ConvergeNode] = []
        for (number, target) in targets.enumerated() { nodes.append(try ConvergeNode(target, number: number)) }
        let name = "a2bench-" + String(Entropy.seed, radix: 36)
        let prefix = (options.keyPrefix ?? "") + name + ":"
        let keyspace = try prepareKeyspace(named: name, prefix: prefix, on: targets[0])
        let setup = CheckedClient.Setup(prefix: prefix, hasVersions: keyspace != nil, recorder: HistoryRecorder())
        let injector = FaultInjector(nodes, cluster: cluster, keyspace: keyspace, seed: options.seed)
        defer { cleanUp(setup, dropping: keyspace == name ? name : nil, on: targets[0]) }
        options.show(
            "seed \(options.seed), \(targets.count) nodes, \(keyspace.map { "keyspace \($0)" } ?? "no strong keyspace")\n"
        )

        let start = SystemClock.monotonicNanoseconds
        let signal = try withClients(targets, setup) { () throws(ToolFailure) in try injectFaults(injector, cluster) }
        if signal != 0 { return 128 + signal }
        let unread = try readEveryObject(targets, setup)
        try cluster?.checkRunning()
        let report = try LinearizableReport(
            setup.recorder.contents, faults: injector.events, unread: unread, startNanoseconds: start,
            nodeIDs: nodes.map(\.id), seed: options.seed, checkInterruption: checkInterruption)
        if let path = options.jsonPath { try BenchFiles.write(report.json.indentedText, to: path) }
        options.show(report.text)
        return report.isPassed ? 0 : 1
    }

    /// Returns the name of the strong keyspace that the keys are in, which it creates unless --key-prefix is given. Nil
    /// if the keys under --key-prefix are not strong.
    private func prepareKeyspace(named name: String, prefix: String, on target: LoadTarget) throws(ToolFailure)
        -> String?
    {
        let connection = try ControlConnection(target, timeoutMilliseconds: 30_000)
        if options.keyPrefix != nil {
            let reply = try connection.call("A2.KEYSPACE", "OF", prefix)
            return reply.isError ? nil : reply.text
        }
        let database = "\(target.endpoint.database)"
        if let error = try connection.call("A2.KEYSPACE", "CREATE", name, "DB", database, "PREFIX", prefix).errorText {
            throw ToolFailure(
                1, "\(target.name): cannot create a keyspace: \(error); --key-prefix tests keys without one")
        }
        return name
    }

    /// Runs the clients, each on a thread of its own, until `body` returns.
    private func withClients(
        _ targets: [LoadTarget], _ setup: CheckedClient.Setup, _ body: () throws(ToolFailure) -> Int32
    ) throws(ToolFailure) -> Int32 {
        let stop = StopFlag()
        let seed = options.seed
        var threads: [Thread] = []
        defer {
            stop.isSet.store(true, ordering: .relaxed)
            for thread in threads { thread.join() }
        }
        for number in 0..<(options.connectionsPerNode ?? 3) * targets.count {
            do {
                let thread = try Thread.start(name: "bench-client") {
                    let client = CheckedClient(
                        number: number, target: targets[number % targets.count], setup, seed: seed)
                    while !stop.isSet.load(ordering: .relaxed) { client.makeRandomCall() }
                }
                threads.append(thread)
            } catch { throw ToolFailure(70, error.description) }
        }
        return try body()
    }

    /// Takes the faults in turn until the time is over and each has occurred. Returns the signal that interrupted it, or 0.
    private func injectFaults(_ injector: FaultInjector, _ cluster: LocalCluster?) throws(ToolFailure) -> Int32 {
        let faults = options.faults ?? (cluster == nil ? [] : Fault.allCases)
        let seconds = options.durationSeconds ?? Self.defaultSeconds
        guard !faults.isEmpty else { return sleep(seconds: seconds) }
        let end = SystemClock.monotonicTime + Int64(seconds * 1000)
        // The links of a cluster that outlives this process must not stay down.
        defer { try? injector.end() }
        var signal = sleep(seconds: Self.quietSeconds)
        while signal == 0, SystemClock.monotonicTime < end || injector.events.count < faults.count {
            let fault = faults[injector.events.count % faults.count]
            try injector.begin(fault)
            signal = sleep(seconds: fault == .handover || fault == .outage ? 0.5 : Self.faultSeconds)
            try injector.end()
            try waitUntilReady(cluster)
            if signal == 0 { signal = sleep(seconds: Self.quietSeconds) }
        }
        return signal
    }

    private func sleep(seconds: Double) -> Int32 {
        let end = SystemClock.monotonicTime + Int64(seconds * 1000)
        while SystemClock.monotonicTime < end {
            if let signal = interruption?.next(), signal != 0 { return signal }
            MachineFacts.pause(milliseconds: 20)
        }
        return 0
    }

    /// Throws if a signal has arrived. Unlike exiting, throwing stops the local nodes and drops the keyspace.
    func checkInterruption() throws(ToolFailure) {
        guard let signal = interruption?.next(), signal != 0 else { return }
        throw ToolFailure(128 + signal, "interrupted before the verdict")
    }

    private func waitUntilReady(_ cluster: LocalCluster?) throws(ToolFailure) {
        let end = SystemClock.monotonicTime + Int64(options.drainSeconds * 1000)
        for target in cluster?.targets ?? [] {
            while case let reply = try? ControlConnection(target).call("A2.READY"), reply?.text != "OK" {
                try cluster?.checkRunning()
                try checkInterruption()
                guard SystemClock.monotonicTime < end else {
                    throw ToolFailure(
                        1, "\(target.name) is not ready: \(reply?.text ?? "it does not answer")")
                }
                MachineFacts.pause(milliseconds: 50)
            }
        }
    }

    /// Reads each object through each node, which reveals a lost write that no client looked for. Returns the number
    /// of reads that got no reply in time.
    func readEveryObject(_ targets: [LoadTarget], _ setup: CheckedClient.Setup) throws(ToolFailure) -> Int {
        let end = SystemClock.monotonicTime + Int64(options.drainSeconds * 1000)
        let objects = setup.recorder.contents.calls.keys
        var unread = 0
        for (number, target) in targets.enumerated() {
            let client = CheckedClient(number: number, target: target, setup, seed: options.seed)
            for object in objects {
                var isRead = false
                while !isRead, SystemClock.monotonicTime < end {
                    try checkInterruption()
                    isRead = client.call(.read, on: object)
                    if !isRead { MachineFacts.pause(milliseconds: 50) }
                }
                if !isRead { unread += 1 }
            }
        }
        return unread
    }

    private func cleanUp(_ setup: CheckedClient.Setup, dropping keyspace: String?, on target: LoadTarget) {
        guard options.localLayout == nil, !options.keepsKeys, let connection = try? ControlConnection(target) else {
            return
        }
        if let keyspace {
            if (try? connection.call("A2.KEYSPACE", "DROP", keyspace, "FORCE"))?.isError == false { return }
            return Terminal.printError("a2 bench: the test keyspace remains; run A2.KEYSPACE DROP \(keyspace) FORCE\n")
        }
        for object in setup.recorder.contents.calls.keys {
            _ = try? connection.call(
                (["DEL"] + CheckedClient.keys(of: object, prefix: setup.prefix)).map { Array($0.utf8) })
        }
    }
}
