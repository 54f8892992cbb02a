/// `:tour` of `a2 demo`: explains a step, then runs its commands as if they were typed.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

struct DemoTour {
    let demo: Demo
    let session: ConsoleSession

    private enum Action {
        case line(String)
        /// Waits, without output, until all regions have each other's writes.
        case replication
        /// Waits, without output, until the spread region reports that copies are missing.
        case missingCopies
        case undo
        /// A line whose error is the point of the step.
        case refused(String)
        /// A line that is tried up to three times. It changes nothing if it fails, as a RELEASE does when its keyspace
        /// gets another owner meanwhile.
        case repeatable(String)
    }

    private typealias Step = (title: String, text: String, actions: [Action])

    private static let spreadSteps: [Step] = [
        (
            "Partitions are spread",
            "Keys belong to 256 partitions. In eu, each partition lives on two of the three nodes, so more nodes hold "
                + "more data. us and ap have one node each, which holds everything.",
            [.line(":placement")]
        ),
        (
            "Any node answers",
            "A node forwards each command to the home of its key, so clients need not know where the data is.",
            [.line("@eu SET tickets 100"), .line("@eu2 DECRBY tickets 3"), .line("@eu3 GET tickets")]
        ),
        (
            "Keys that change together share a tag",
            "As in Redis Cluster, an atomic command needs its keys in one slot. MGET, MSET and DEL work across slots.",
            [
                .refused("@eu RENAME tickets seats"), .line("@eu SET {hall}tickets 50"),
                .line("@eu2 RENAME {hall}tickets {hall}seats"), .line("@eu3 MGET tickets {hall}seats"),
            ]
        ),
        (
            "A node fails",
            "The other holders of its partitions take over. :placement shows the copies that are missing.",
            [
                .replication, .line(":kill eu2"), .line("@eu MGET tickets {hall}seats"), .missingCopies,
                .line(":placement"),
            ]
        ),
        (
            "It returns", "It recovers from its log, and fetches the writes that it has missed.",
            [.line(":start eu2"), .line("@eu2 GET tickets"), .line(":placement")]
        ),
    ]

    private static let steps: [Step] = [
        (
            "Every region accepts writes",
            "A node replies at once and replicates afterwards. WAIT returns when that many peers have the write. "
                + "The lag between two regions is their network delay.",
            [.line("@eu SET tickets 100"), .line("@eu WAIT 2 5000"), .line("@ap GET tickets"), .line(":lag")]
        ),
        (
            "A network partition",
            "ap loses its links. Both sides keep selling tickets, and disagree.",
            [
                .line(":cut ap"), .line("@eu DECRBY tickets 3"), .line("@ap DECRBY tickets 5"),
                .line("@eu SADD buyers ada"), .line("@ap SADD buyers bao"), .line("@eu WAIT 1 5000"),
                .line("@all GET tickets"),
            ]
        ),
        (
            "Digests find the difference", "Nodes compare checksums, so little data crosses the network.",
            [.line(":digest")]
        ),
        (
            "A lock needs consensus",
            "Keys that begin with lock: are in a strong keyspace, which behaves as one Redis. A write needs a majority "
                + "of the regions, so ap gets an error after the timeout, and never a second lock.",
            [
                .line("@eu SET lock:payout eu NX"), .line("@us SET lock:payout us NX"),
                .refused("@ap SET lock:payout ap NX"),
            ]
        ),
        (
            "The conflict merges",
            "After the partition both sales count, and the set has both buyers. Each data type is a CRDT with such a "
                + "rule; 'help COMMAND' shows it.",
            [
                .line(":heal"), .line("@all GET tickets"), .line("@us SMEMBERS buyers"), .line("@ap GET lock:payout"),
                .line(":digest"),
            ]
        ),
        (
            "A lock is granted twice",
            "mutex: is in no strong keyspace, so two regions can both take the lock. a2 notices, and a2 plan names the cure.",
            [
                .line(":cut ap"), .line("@eu SET mutex:mail eu NX"), .line("@ap SET mutex:mail ap NX"), .line(":heal"),
                .replication, .line(":conflicts"),
            ]
        ),
        (
            "One command cures it",
            "ADOPT makes the keys strong while clients use them, and RELEASE is the way back.",
            [
                .line("@eu A2.KEYSPACE ADOPT db0-mutex DB 0 PREFIX mutex:"), .line("@eu SET mutex:bill eu NX"),
                .line("@ap SET mutex:bill ap NX"), .line("@us DEL mutex:mail mutex:bill"),
                .repeatable("@eu A2.KEYSPACE RELEASE db0-mutex"),
                .line("@all A2.CONFLICTS RESET"),
            ]
        ),
        (
            "A mistake replicates too",
            "FLUSHALL in one region empties all of them.",
            [.line("@us FLUSHALL"), .replication, .line("@all EXISTS tickets buyers")]
        ),
        (
            "Undo it",
            "The write-ahead log still has the CRDT keys. This shell command writes them back into the running cluster.",
            [.undo, .replication, .line("@all DBSIZE"), .line("@ap GET tickets")]
        ),
    ]

    func run() throws -> Int32 {
        try demo.cluster.heal()
        try demo.cluster.restart(demo.cluster.nodes.filter { !demo.cluster.isRunning($0) })
        let wasSure = session.settings.isSure
        session.settings.isSure = true
        defer { session.settings.isSure = wasSure }
        let steps = demo.cluster.isSpread ? Self.spreadSteps : Self.steps
        return try demo.shop.paused {
            try demo.cluster.run([request("DEL tickets buyers"), request("DEL lock:payout")], on: 0)
            try demo.cluster.waitForReplication()
            for (number, step) in steps.enumerated() {
                if number > 0, !goesOn() { return ExitStatus.success }
                say("")
                say("\(number + 1)/\(steps.count)  \(step.title)", .strong)
                say(step.text)
                for action in step.actions {
                    let status = try perform(action)
                    if status != ExitStatus.success { return status }
                }
            }
            say("")
            say("That is the tour. Try :top, :kill us and :start. For real machines: a2 help first-cluster")
            return ExitStatus.success
        }
    }

    private func goesOn() -> Bool {
        guard let ask = session.askLine else { return true }
        return ask("\nPress Return to continue, or type q to stop: ").map { !$0.lowercased().hasPrefix("q") } ?? false
    }

    private func say(_ text: String, _ tone: ViewTone = .plain) {
        let lines = HelpText.wrapped(text, indent: 0, width: max(session.style.width - 1, 40)).split(separator: "\n")
        session.output.append(
            painted: lines.map { session.style.paint(String($0), tone) }.joined(separator: "\n") + "\n")
        session.finishOutput()
    }

    private func perform(_ action: Action) throws -> Int32 {
        switch action {
        case .line(let line):
            say("> " + line, .name)
            let status = session.run(line: line, isFromPerson: false)
            // A view's negative status, as for a difference that it has found, is what the tour wants to show.
            return status == ExitStatus.negative && line.hasPrefix(":") ? ExitStatus.success : status
        case .refused(let line):
            let status = try perform(.line(line))
            return status == ExitStatus.negative ? ExitStatus.success : status
        case .repeatable(let line):
            for _ in 0..<2 where try perform(.line(line)) == ExitStatus.success { return ExitStatus.success }
            return try perform(.line(line))
        case .replication: try demo.cluster.waitForReplication()
        case .missingCopies: try demo.cluster.waitForMissingCopies()
        case .undo:
            let words = ["undo", "flush", "--node", ":\(demo.cluster.endpoint(1).port)", "--limit", "2", "--yes"]
            say("$ a2 " + words.joined(separator: " "), .name)
            return try Subprocess(ProcessFacts.executablePath, words, environment: NodeProcesses.environment, output: 1)
                .wait()
        }
        return ExitStatus.success
    }
}
