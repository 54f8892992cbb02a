/// The surveys as commands: their flags, and the wait until every node has answered.
import A2Base
import A2OS
import A2RESPClient

enum SurveyCommands {
    @Sendable
    static func past(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        let survey = PastSurvey()
        survey.lengthMilliseconds = try invocation.milliseconds("since")
        return invocation.run(survey, rowsMax: .max)
    }

    @Sendable
    static func events(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        invocation.run(
            EventSurvey(sinceMilliseconds: try since(invocation)), rowsMax: invocation.has("since") ? .max : 30)
    }

    @Sendable
    static func audit(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        invocation.run(
            AuditSurvey(sinceMilliseconds: try since(invocation)), rowsMax: invocation.has("since") ? .max : 30)
    }

    @Sendable
    static func slow(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        invocation.run(SlowSurvey(sinceMilliseconds: try since(invocation)))
    }

    @Sendable
    static func digest(_ invocation: ViewInvocation) -> Int32 {
        let reading = invocation.questions.gatherer.read()
        guard ReplicaSurvey.suits(reading) else {
            let context = invocation.context
            if !context.isJSON {
                context.print(ViewDigest.antiEntropyLines(reading).wrapped(context.style).written(context.style))
            }
            let live = LiveProgress(context)
            let view = invocation.questions.digest(
                of: reading, showsPartitions: invocation.has("partitions"), all: invocation.has("all")
            ) { live.show($0) }
            live.erase()
            return invocation.show(view)
        }
        let first = ReplicaSurvey()
        let database = invocation.context.database
        let list = invocation.gather(first, database: database)
        // A second pass reads the differing keys again, to rule out writes in flight. That pass sends all keys to a
        // server in one pipeline, so it suits few keys only.
        guard (1...1000).contains(list.rows.count), list.failures.isEmpty, !invocation.context.isStopped() else {
            return invocation.show(list)
        }
        return invocation.run(ReplicaSurvey(suspects: first.differingKeys), database: database)
    }

    private static func since(_ invocation: ViewInvocation) throws(ViewUsage) -> Int64 {
        try invocation.milliseconds("since", hoursMax: 1000).map { SystemClock.wallMilliseconds - $0 } ?? 0
    }

    @Sendable
    static func clients(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        guard let order = ClientSurvey.Order(rawValue: invocation.value("by") ?? "memory") else {
            throw ViewUsage(description: "--by takes memory, rate or idle")
        }
        let survey = ClientSurvey()
        survey.order = order
        survey.showsBlockedOnly = invocation.has("blocked")
        return invocation.run(survey)
    }

    @Sendable
    static func hot(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        let survey = HotSurvey()
        let gatherer = invocation.questions.gatherer
        if let length = try invocation.milliseconds("monitor") {
            for node in gatherer.nodes(of: gatherer.read()) where node.reading.condition.isForeign {
                survey.monitor(node, milliseconds: length, isStopped: invocation.context.isStopped)
            }
        }
        return invocation.run(survey)
    }

    @Sendable
    static func queues(_ invocation: ViewInvocation) -> Int32 {
        let context = invocation.context
        let survey = QueueSurvey(
            address: context.namedAddress, database: context.database, searchesAll: invocation.has("all"))
        return invocation.run(survey, database: context.database)
    }

    @Sendable
    static func memory(_ invocation: ViewInvocation) throws(ViewUsage) -> Int32 {
        let context = invocation.context
        let end = try invocation.milliseconds("limit").map { SystemClock.monotonicTime + $0 } ?? .distantFuture
        let survey = MemorySurvey(address: context.namedAddress)
        // A hung peer would delay the first estimate, and adds nothing to it.
        invocation.questions.gatherer.discoversPeers = false
        let list = invocation.gather(survey, database: context.database) {
            SystemClock.monotonicTime < end || !survey.hasEstimate
        }
        return invocation.show(list)
    }
}

extension ViewInvocation {
    /// The default limit on rows: with its summary and notes, a list of this length fits a screen of 24 rows.
    static let rowsMax = 16

    func run(_ survey: some Survey, database: Int = 0, rowsMax: Int = rowsMax) -> Int32 {
        show(gather(survey, database: database, rowsMax: rowsMax))
    }

    fileprivate func gather(
        _ survey: some Survey, database: Int, rowsMax: Int = rowsMax, while goesOn: () -> Bool = { true }
    ) -> ViewList {
        let reading = questions.gatherer.read()
        let run = SurveyRun(survey, questions.gatherer, database: database)
        func list() -> ViewList {
            var list = run.list(reading, context.style)
            if !has("all") { list.rowsMax = rowsMax }
            return list
        }
        let live = LiveProgress(context)
        defer { live.erase() }
        while true {
            run.turn(reading)
            guard !run.isWhole, !context.isStopped(), goesOn() else { return list() }
            if let progress = survey.progress {
                live.show(progress) { survey.hasEstimate ? list().lines(context.style) : [] }
            }
            ClusterPoll.sleep(until: run.links, timeoutMilliseconds: 20)
        }
    }
}
