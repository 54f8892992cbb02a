/// The command line options, parsed and validated before connecting.
import A2Base
import A2LoadGenerator
import A2OS
import A2ToolSupport

public struct BenchOptions: Sendable {
    public enum Verb: String, Sendable, CaseIterable {
        case run, load, converge, linearizable, chaos, versus, compare, replay
    }

    public enum Output: Sendable { case text, quiet, csv }

    public var verb = Verb.run
    /// The arguments after the verb: a command to send, or files.
    public var operands: [String] = []
    /// The flags as the user gave them, for reports.
    public var given: [(name: String, value: String)] = []

    var targets: [LoadTarget] = []
    var clients = 50
    var connectionsPerNode: Int?
    var requests: Int?
    var keyCount: Int?
    var valueSizes = 3...3
    var pipeline = 1
    var tests: [String] = []
    var mix: [(test: CatalogTest, weight: Int)] = []
    /// From --command or --workload.
    var weightedRequests: [(template: CommandTemplate, weight: Int)] = []
    var workload: ApplicationWorkload?
    var lifetimeSeconds: ClosedRange<Int>?
    var routesBySlot = false
    var output = Output.text
    var threads = 1
    var keepsAlive = true
    var loops = false
    var isIdle = false
    var precision = 3
    var durationSeconds: Double?
    var warmupSeconds = 0.0
    var rates: RatePlan?
    var arrival = Arrival.fixed
    var distribution = KeyDistribution.uniform
    var keyPrefix: String?
    var seed: UInt64 = 0
    var takesTurns = false
    var verifies = false
    var jsonPath: String?
    var hdrPath: String?
    var percentiles: [Double] = [50, 75, 90, 95, 99, 99.9, 99.99, 100]
    var intervalSeconds = 1.0
    var maxErrorRate = 0.0
    var failConditions: [FailCondition] = []
    var runs = 1
    // Verb-specific options.
    var partitions: [PartitionPlan] = []
    var pollStepSeconds = 0.0002
    var drainSeconds = 60.0
    var keepsKeys = false
    var localLayout: LocalCluster.Layout?
    var faults: [Fault]?
    var chaos = ChaosOptions()
    var speed = 1.0
    var threshold = 0.02
    var rounds = 14

    public static let defaultRequests = 100_000
    static let defaultMixKeys = 100_000

    public init(
        _ verb: Verb, _ values: [(name: String, value: String)], operands: [String], environment: [String: String] = [:]
    ) throws(ToolFailure) {
        self.verb = verb
        self.operands = operands
        given = values
        var reader = BenchOptionReader(environment: environment)
        for (name, value) in values { try reader.read(name, value, into: &self) }
        if let workload {
            if !weightedRequests.isEmpty { throw Self.usage("--workload and --command cannot be combined") }
            for (name, value) in workload.defaults + [("key-prefix", "bench:\(workload.name):")]
            where !values.contains(where: { $0.name == name }) {
                try reader.read(name, value, into: &self)
            }
            for (name, weight, line) in workload.requests {
                weightedRequests.append((try CommandTemplate(line: line, name: name), weight))
            }
        }
        targets = try reader.targets()
        if verb == .versus {
            targets = try operands.prefix(2).map { text throws(ToolFailure) in try reader.target(text) }
            self.operands = Array(operands.dropFirst(2))
            if self.operands.isEmpty, tests.isEmpty, mix.isEmpty, weightedRequests.isEmpty {
                try reader.read("mix", "get=50,set=50", into: &self)
            }
        }
        try check()
    }

    /// Prints human-readable results, on standard error if standard output carries a machine-readable report.
    func show(_ text: String) {
        if jsonPath == "-" || hdrPath == "-" { Terminal.printError(text) } else { Terminal.print(text) }
    }

    static func usage(_ text: String) -> ToolFailure { ToolFailure(2, text) }

    private mutating func check() throws(ToolFailure) {
        if seed == 0 { seed = Entropy.seed | 1 }
        switch verb {
        case .run:
            if let word = operands.first, word.contains(":") {
                throw Self.usage("\(word) is no command. To name the server: a2 bench --node \(word)")
            }
        case .versus:
            if targets.count != 2 { throw Self.usage("versus needs two servers, as in: a2 bench versus :7001 :7002") }
            if durationSeconds == nil, requests == nil { durationSeconds = 0.5 }
        case .load, .converge, .linearizable, .chaos:
            if let word = operands.first {
                throw Self.usage("\(verb.rawValue) takes no operand, but got '\(word)'")
            }
        case .compare:
            if operands.count != 2 {
                throw Self.usage("compare needs two files, as in: a2 bench compare A.json B.json")
            }
            return
        case .replay:
            if operands.count != 1 { throw Self.usage("replay needs one file with the output of MONITOR") }
        }
        if failConditions.contains(where: \.isChange) {
            throw Self.usage("a change in percent, as in --fail-if '\(failConditions[0].text)', is for compare")
        }
        if verb == .run || verb == .versus { try checkRun() }
        if verb == .linearizable { try checkFaults() }
        if verb == .chaos, localLayout?.nodeCount == 1 { throw Self.usage("chaos needs two nodes or more") }
        if !partitions.isEmpty, verb != .converge { throw Self.usage("--partition is for converge") }
        if rates != nil, durationSeconds == nil, requests == nil, let total = rates?.totalSeconds, total.isFinite {
            durationSeconds = total
        }
        if durationSeconds == nil, requests == nil { requests = Self.defaultRequests }
        if threads > clientCount { threads = clientCount }
    }

    private func checkRun() throws(ToolFailure) {
        if !operands.isEmpty, !tests.isEmpty || !mix.isEmpty {
            throw Self.usage("a command to send and -t or --mix cannot be combined")
        }
        if !tests.isEmpty, !mix.isEmpty { throw Self.usage("-t and --mix cannot be combined") }
        if !weightedRequests.isEmpty, !operands.isEmpty || !tests.isEmpty || !mix.isEmpty {
            throw Self.usage("--command and --workload cannot be combined with -t, --mix or a command to send")
        }
        if routesBySlot {
            let others =
                ["node", "balance", "connections-per-node", "grpc", "socket", "idle"]
                + (keepsAlive ? [] : ["keepalive"])
            if let flag = given.first(where: { others.contains($0.name) }) {
                throw Self.usage("--cluster finds the nodes and connects to each: leave --\(flag.name) out")
            }
        }
        if rates != nil, !keepsAlive { throw Self.usage("-k 0 is for the closed loop, without --rate or --ramp") }
    }

    private func checkFaults() throws(ToolFailure) {
        if localLayout == nil, let fault = faults?.first(where: \.needsLocalCluster) {
            throw Self.usage("--faults \(fault) needs nodes that the benchmark starts itself: add --local 3x1")
        }
        if localLayout != nil,
            given.contains(where: { ["node", "uri", "host", "port", "socket"].contains($0.name) })
        {
            throw Self.usage("--local starts its own nodes, and cannot be combined with an address")
        }
    }

    /// A built-in request, as --ttl changes it.
    func expiring(_ template: CommandTemplate) -> CommandTemplate {
        lifetimeSeconds == nil ? template : template.withLifetime
    }

    /// Clients over all targets.
    var clientCount: Int {
        guard let connectionsPerNode else { return clients }
        return takesTurns ? connectionsPerNode : connectionsPerNode * targets.count
    }

    /// A load plan with all options applied, except for the commands and the keys.
    var basePlan: LoadPlan {
        var plan = LoadPlan()
        plan.targets = targets
        plan.clients = clientCount
        plan.takesTurns = takesTurns && targets.count > 1
        plan.pipeline = pipeline
        plan.requests = requests
        plan.durationSeconds = durationSeconds
        plan.warmupSeconds = warmupSeconds
        plan.threads = threads
        plan.keepsAlive = keepsAlive
        plan.intervalSeconds = intervalSeconds
        plan.seed = seed
        plan.distribution = distribution
        plan.shape.valueSizes = valueSizes
        plan.shape.verifies = verifies
        plan.shape.keyCount = keyCount ?? (usesKeysByDefault ? Self.defaultMixKeys : 0)
        if let lifetimeSeconds { plan.shape.lifetimeSeconds = lifetimeSeconds }
        if let keyPrefix { plan.shape.keyPrefix = keyPrefix }
        if let rates { plan.mode = .open(rates, arrival) }
        // Steps are reported from intervals, so intervals must align with steps.
        if let rates, rates.isRamp {
            plan.intervalSeconds = rates.steps[0].seconds / (rates.steps[0].seconds / intervalSeconds).rounded(.up)
        }
        plan.logsHistograms = hdrPath?.hasSuffix(".hlog") ?? false
        return plan
    }

    /// Without -r, redis-benchmark's tests use one key; options that need several keys get a default range.
    private var usesKeysByDefault: Bool {
        !mix.isEmpty || !weightedRequests.isEmpty || routesBySlot || distribution != .uniform || verb != .run
            || verifies
    }
}
