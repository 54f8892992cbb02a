/// Valkey's COMMANDLOG and Redis' HOTKEYS, which monitoring tools ask for.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let helpRow = Command(
    name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
    summary: "Lists the subcommands with their arguments.",
    since: "8.1.0", group: "server"
) { $0.replyHelpFromRows() }

let profilingCommands: [Command] = [
    Command(
        name: "COMMANDLOG", arity: -2,
        summary: "Groups the subcommands for this node's records of slow commands, large requests and large replies.",
        since: "8.1.0", group: "server", complexity: "See each subcommand.",
        subcommands: [
            logRow(
                "GET", arity: 4, impact: .reads, arguments: "count <SLOW | LARGE-REQUEST | LARGE-REPLY>",
                summary: "Shows the most recent entries, newest first, as SLOWLOG GET does. A count of -1 shows all.",
                tips: "request_policy:all_nodes nondeterministic_output"
            ) { (call) throws(CommandError) in
                let count = try call.logCount(2)
                call.reply.entries(of: try call.log(at: 3), count)
            },
            helpRow,
            logRow(
                "LEN", arity: 3, impact: .reads, arguments: "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
                summary: "Reports how many entries a record has.",
                tips: "request_policy:all_nodes response_policy:agg_sum nondeterministic_output"
            ) { (call) throws(CommandError) in call.reply.integer(try call.log(at: 2).count) },
            logRow(
                "RESET", arity: 3, impact: .administers, arguments: "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
                summary: "Discards the entries of a record.",
                tips: "request_policy:all_nodes response_policy:all_succeeded"
            ) { (call) throws(CommandError) in
                try call.log(at: 2).removeAll()
                call.reply.ok()
            },
        ]),
    Command(
        name: "HOTKEYS", arity: -2,
        summary: "Groups the subcommands that find the keys which cost this node the most time and traffic.",
        since: "8.6.0", group: "server", complexity: "See each subcommand.",
        subcommands: [
            profileRow(
                "GET", arity: 2, impact: .reads, arguments: "",
                summary: "Shows the results of the current or the last session, or null.", handler: showProfile),
            helpRow,
            profileRow(
                "RESET", arity: 2, impact: .administers, arguments: "",
                summary: "Discards the results of a session that has ended."
            ) {
                (call) throws(CommandError) in
                guard call.replaceProfile(with: nil) else {
                    throw .fixed("ERR hotkey tracking session in progress, stop tracking first")
                }
                call.reply.ok()
            },
            profileRow(
                "START", arity: -4, impact: .administers,
                arguments:
                    "METRICS count [CPU] [NET] [COUNT count] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot [slot ...]]",
                summary: "Starts a session, during which every command is measured and runs a little slower.",
                handler: startProfile),
            profileRow(
                "STOP", arity: 2, impact: .administers, arguments: "",
                summary: "Ends the session and keeps its results. Replies null if none is active."
            ) {
                call in
                let wasActive = call.profile?.isActive == true
                let now = call.nowMilliseconds
                call.node.statistics.commandLog.withProfile { $0?.stop(at: now) }
                if wasActive, call.profile != nil { call.reply.ok() } else { call.reply.null() }
            },
        ]),
]

private func logRow(
    _ name: StaticString, arity: Int, impact: CommandImpact, arguments: StaticString, summary: StaticString,
    tips: StaticString,
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: [.admin, .loading, .stale], arguments: arguments,
        summary: summary,
        since: "8.1.0", group: "server", complexity: "O(1) per entry.", tips: tips, handler: handler)
}

private func profileRow(
    _ name: StaticString, arity: Int, impact: CommandImpact, arguments: StaticString, summary: StaticString,
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: [.admin, .noScript], arguments: arguments, summary: summary,
        since: "8.6.0",
        group: "server", tips: "request_policy:special", handler: handler)
}

extension Invocation {
    fileprivate func log(at index: Int) throws(CommandError) -> SlowLog {
        if arguments.isWord(index, "slow") { return node.statistics.slowLog }
        if arguments.isWord(index, "large-request") { return node.statistics.commandLog.requests }
        if arguments.isWord(index, "large-reply") { return node.statistics.commandLog.replies }
        throw .fixed("ERR type should be one of the following: slow, large-request, large-reply")
    }

    /// The HOTKEYS tracking session, if any. Reading it ends the session if its duration has passed, and records the
    /// CPU time of a session that has ended.
    fileprivate var profile: KeyProfile? {
        let now = nowMilliseconds
        let readings = node.process.readings()
        return node.statistics.commandLog.withProfile { profile in
            profile?.stopIfDue(at: now)
            if profile?.isActive == false, profile?.after == nil { profile?.after = readings }
            return profile
        }
    }

    /// Replaces the HOTKEYS tracking session. Returns false, and changes nothing, if a session is still active.
    fileprivate func replaceProfile(with new: KeyProfile?) -> Bool {
        let now = nowMilliseconds
        return node.statistics.commandLog.withProfile { profile in
            profile?.stopIfDue(at: now)
            if profile?.isActive == true { return false }
            profile = new
            return true
        }
    }
}

@Sendable
private func startProfile(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    func number(_ index: Int, _ range: ClosedRange<Int>, _ error: StaticString) throws(CommandError) -> Int {
        guard let number = arguments[index].canonicalInteger, range ~= Int(number) else { throw .fixed(error) }
        return Int(number)
    }
    guard arguments.isWord(2, "metrics") else { throw .fixed("ERR METRICS parameter is required") }
    var index = 4 + (try number(3, 1...2, "ERR METRICS count must be > 0 and <= 2"))
    guard index <= arguments.count else { throw .syntax }
    var profile = KeyProfile(
        call.node.process.readings(), seed: call.randomWord(), nowMilliseconds: call.nowMilliseconds)
    let metrics = (4..<index).map { arguments[$0].string.uppercased() }.filter { $0 == "CPU" || $0 == "NET" }
    guard let first = metrics.first else { throw .fixed("ERR METRICS no valid metrics passed. Supported: CPU|NET") }
    guard Set(metrics).count == metrics.count else { throw .built("ERR METRICS \(first) defined more than once!") }
    if metrics.contains("CPU") { profile.byTime = KeyProfile.Ranking() }
    if metrics.contains("NET") { profile.byTraffic = KeyProfile.Ranking() }
    while index < arguments.count {
        guard index + 1 < arguments.count else { throw .syntax }
        switch arguments[index].string.lowercased() {
        case "count": profile.shownCount = try number(index + 1, 1...64, "ERR COUNT must be between 1 and 64")
        case "sample":
            profile.sampleRatio = try number(index + 1, 1...Int(Int32.max), "ERR SAMPLE ratio must be positive")
        case "duration":
            let seconds = try number(index + 1, 1...1_000_000, "ERR DURATION must be between 1 and 1000000")
            profile.endMilliseconds = call.nowMilliseconds + Int64(seconds) * 1000
        case "slots":
            let count = try number(index + 1, 1...Slots.count, "ERR SLOTS count must be between 1 and 16384")
            guard index + 2 + count <= arguments.count else { throw .syntax }
            let places = index + 2..<index + 2 + count
            profile.slots = Set(try places.map { (place) throws(CommandError) in try arguments.slot(place) })
            index += count
        default: throw .syntax
        }
        index += 2
    }
    guard call.replaceProfile(with: profile) else { throw .fixed("ERR hotkey tracking session already in progress") }
    call.reply.ok()
}

@Sendable
private func showProfile(_ call: inout Invocation) throws(CommandError) {
    guard let profile = call.profile else { return call.reply.null() }
    let figures = figures(of: profile, call.node.process.readings(), nowMilliseconds: call.nowMilliseconds)
    let rankings = [("by-cpu-time-us", profile.byTime, Int64(1000)), ("by-net-bytes", profile.byTraffic, 1)]
    call.reply.array(1)
    call.reply.map(3 + figures.count + rankings.count { $0.1 != nil })
    call.reply.bulk("tracking-active")
    call.reply.integer(profile.isActive ? 1 : 0)
    call.reply.bulk("sample-ratio")
    call.reply.integer(profile.sampleRatio)
    call.reply.bulk("selected-slots")
    var ranges: [[Int]] = profile.slots == nil ? [[0, Slots.count - 1]] : []
    for slot in profile.slots?.sorted() ?? [] {
        let first = ranges.last?.last == slot - 1 ? ranges.removeLast().prefix(1) : []
        ranges.append(Array(first) + [slot])
    }
    call.reply.array(ranges.count)
    for bounds in ranges {
        call.reply.array(bounds.count)
        for slot in bounds { call.reply.integer(slot) }
    }
    for (name, value) in figures {
        call.reply.bulk(name)
        call.reply.integer(value)
    }
    for case (let name, let ranking?, let unit) in rankings {
        let top = ranking.top(profile.shownCount)
        call.reply.bulk(name)
        call.reply.array(2 * top.count)
        for (key, sum) in top {
            call.reply.bulk(bytes: key)
            call.reply.integer(sum / unit)
        }
    }
}

private func figures(of profile: KeyProfile, _ current: ProcessReadings, nowMilliseconds: Int64) -> [(String, Int64)] {
    var parts = [("all-commands-all-slots", profile.total)]
    if profile.slots != nil { parts.insert(("all-commands-selected-slots", profile.selected), at: 0) }
    if profile.slots != nil, profile.sampleRatio > 1 {
        parts.insert(("sampled-commands-selected-slots", profile.sampled), at: 0)
    }
    var figures =
        parts.map { ("\($0.0)-us", $0.1.nanoseconds / 1000) } + parts.map { ("net-bytes-\($0.0)", $0.1.bytes) }
    figures.append(("collection-start-time-unix-ms", profile.startMilliseconds))
    figures.append(
        ("collection-duration-ms", min(profile.endMilliseconds, nowMilliseconds) - profile.startMilliseconds))
    if profile.byTime != nil {
        let before = profile.before
        let after = profile.after ?? current
        figures.append(("total-cpu-time-user-ms", (after.userCPUMicroseconds - before.userCPUMicroseconds) / 1000))
        figures.append(("total-cpu-time-sys-ms", (after.systemCPUMicroseconds - before.systemCPUMicroseconds) / 1000))
    }
    if profile.byTraffic != nil { figures.append(("total-net-bytes", profile.sampled.bytes)) }
    return figures
}
