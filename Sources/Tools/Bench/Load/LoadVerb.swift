/// `a2 bench load`: writes each of a number of keys once, as fast as possible, and checks that they exist.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

struct LoadVerb {
    let options: BenchOptions
    let interruption: StopSignals?

    /// One SET per key, in order; each client gets its own ranges.
    static func plan(_ options: BenchOptions) -> LoadPlan {
        let keys = options.keyCount ?? options.requests ?? BenchOptions.defaultRequests
        var plan = options.basePlan.inKeyOrder(requests: keys)
        plan.name = "load of \(keys) keys"
        plan.shape.keyCount = keys
        // Loading is not a measurement, so pipeline by default.
        if !options.given.contains(where: { $0.name == "pipeline" }) { plan.pipeline = 64 }
        let set = CommandTemplate(name: "SET", arguments: [[.text(Array("SET".utf8))], [.key], [.value]])
        plan.commands = [RequestPlan(options.expiring(set), plan.shape)]
        plan.weights = [1]
        return plan
    }

    func run() throws(ToolFailure) -> Int32 {
        let plan = Self.plan(options)
        var run = RunVerb(options, interruption)
        let status = try run.run([plan])
        if status >= 128 { return status }
        var missing = try count(plan)
        // Writes to other nodes may still be replicating.
        let deadline = SystemClock.monotonicTime + 10_000
        while missing > 0, plan.targets.count > 1, SystemClock.monotonicTime < deadline {
            missing = try count(plan)
        }
        guard missing == 0 else {
            Terminal.printError(
                "a2 bench: \(missing) of \(plan.shape.keyCount) keys are missing after loading: check the server for eviction and refused writes\n"
            )
            return 1
        }
        if options.output == .text { options.show("All \(plan.shape.keyCount) keys are there.\n") }
        return status
    }

    /// Counts the missing keys by name, since DBSIZE would include other keys.
    private func count(_ plan: LoadPlan) throws(ToolFailure) -> Int {
        let connection = try ControlConnection(plan.targets[0])
        let batch = 500
        var found: Int64 = 0
        for start in stride(from: 0, to: plan.shape.keyCount, by: batch) {
            interruption?.endIfAsked()
            var words = [Array("EXISTS".utf8)]
            for key in start..<min(start + batch, plan.shape.keyCount) {
                words.append(Array(keyName(plan.shape.keyPrefix, key).utf8))
            }
            let reply = try connection.call(words)
            guard let number = reply.integer else {
                throw ToolFailure(1, "EXISTS: \(reply.text ?? "an unexpected reply")")
            }
            found += number
        }
        return plan.shape.keyCount - Int(found)
    }
}

extension LoadPlan {
    /// A copy of this plan in which the same clients go through the keys in order, as fast as they can.
    func inKeyOrder(requests: Int) -> LoadPlan {
        var plan = self
        plan.requests = requests
        plan.durationSeconds = nil
        plan.warmupSeconds = 0
        plan.distribution = .sequential
        plan.countsThroughKeys = true
        plan.mode = .closed
        return plan
    }
}

/// The key name that requests use.
func keyName(_ prefix: String, _ key: Int) -> String {
    let digits = "\(key)"
    return prefix + String(repeating: "0", count: max(12 - digits.count, 0)) + digits
}
