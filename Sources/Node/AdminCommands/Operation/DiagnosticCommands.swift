/// SLOWLOG and LATENCY.
import A2Base
import A2Commands
import A2NodeState
import A2Options
import A2RESP

private let reading: CommandFlags = [.admin, .noScript, .loading, .stale]

let diagnosticCommands: [Command] = [
    Command(
        name: "SLOWLOG", arity: -2,
        summary: "Groups the subcommands for this node's record of commands that exceeded slowlog-log-slower-than.",
        since: "2.2.12", group: "server",
        complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "GET", arity: -2, impact: .reads, flags: [.admin, .loading, .stale, .relayable],
                arguments: "[count]",
                summary: "Shows the most recent slow commands, newest first: 10 by default, or all for a count of -1.",
                since: "2.2.12", group: "server",
                complexity: "O(1) per entry in the reply.",
                tips: "request_policy:all_nodes nondeterministic_output", handler: slowLogGet),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "6.2.0", group: "server",
                handler: slowLogHelp),
            Command(
                name: "LEN", arity: 2, impact: .reads, flags: [.admin, .loading, .stale],
                summary: "Reports how many slow commands this node currently has on record.", since: "2.2.12",
                group: "server",
                tips: "request_policy:all_nodes response_policy:agg_sum nondeterministic_output",
                handler: slowLogLength),
            Command(
                name: "RESET", arity: 2, impact: .administers, flags: [.admin, .loading, .stale],
                summary: "Discards this node's record of slow commands.", since: "2.2.12", group: "server",
                complexity: "O(N) for N entries.",
                tips: "request_policy:all_nodes response_policy:all_succeeded", handler: slowLogReset),
        ]),
    Command(
        name: "LATENCY", arity: -2,
        summary: "Groups the subcommands that show this node's latency spikes and command durations.", since: "2.8.13",
        group: "server", complexity: "See each subcommand.",
        subcommands: [
            latencyRow(
                "DOCTOR", arity: 2, arguments: "",
                summary: "Summarizes the recorded spikes as text: their number, average and maximum for each event.",
                handler: latencyDoctor),
            latencyRow(
                "GRAPH", arity: 3, arguments: "event",
                summary: "Draws the most recent spikes of one event as a text chart.", handler: latencyGraph),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "2.8.13", group: "server",
                handler: latencyHelp),
            latencyRow(
                "HISTOGRAM", arity: -2, arguments: "[command [command ...]]", since: "7.0.0",
                summary: "Shows how many calls of each command finished within each power of two of microseconds.",
                complexity: "O(1) per command.", handler: latencyHistogram),
            latencyRow(
                "HISTORY", arity: 3, arguments: "event",
                summary: "Lists up to 160 recorded spikes of one event, each with its Unix time and milliseconds.",
                handler: latencyHistory),
            latencyRow(
                "LATEST", arity: 2, arguments: "",
                summary:
                    "Shows, for each event with spikes, the time and duration of the last one and the longest duration.",
                handler: latencyLatest),
            Command(
                name: "RESET", arity: -2, impact: .administers, flags: reading, arguments: "[event [event ...]]",
                summary:
                    "Discards the spikes of the named events, or of all, and replies with how many events had any.",
                since: "2.8.13", group: "server",
                tips: "request_policy:all_nodes response_policy:all_succeeded", handler: latencyReset),
        ]),
]

private func latencyRow(
    _ name: StaticString, arity: Int, arguments: StaticString, since: StaticString = "2.8.13",
    summary: StaticString, complexity: StaticString = "O(1)", handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: .reads, flags: reading, arguments: arguments, summary: summary, since: since,
        group: "server", complexity: complexity,
        tips: "nondeterministic_output request_policy:all_nodes response_policy:special",
        handler: handler)
}

// MARK: SLOWLOG

@Sendable
private func slowLogGet(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    call.reply.entries(of: call.node.statistics.slowLog, call.arguments.count == 3 ? try call.logCount(2) : 10)
}

extension Invocation {
    func logCount(_ index: Int) throws(CommandError) -> Int {
        guard let asked = arguments[index].canonicalInteger, asked >= -1 else {
            throw .fixed("ERR count should be greater than or equal to -1")
        }
        return asked == -1 ? Int.max : Int(asked)
    }
}

extension ReplyWriter {
    mutating func entries(of log: SlowLog, _ count: Int) {
        let entries = log.latest(count)
        array(entries.count)
        for entry in entries {
            array(6)
            integer(entry.id)
            integer(entry.unixSeconds)
            integer(Int64(entry.amount))
            array(entry.arguments.count)
            for argument in entry.arguments { bulk(bytes: argument) }
            bulk(bytes: entry.clientAddress)
            bulk(bytes: entry.clientName)
        }
    }
}

@Sendable
private func slowLogLength(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(call.node.statistics.slowLog.count)
}

@Sendable
private func slowLogReset(_ call: inout Invocation) throws(CommandError) {
    call.node.statistics.slowLog.removeAll()
    call.reply.ok()
}

@Sendable
private func slowLogHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "GET [count]",
        "    Shows the most recent slow commands, newest first: 10 by default, or all for -1.",
        "    Each has an ID, a Unix time, a duration in microseconds, the command line,",
        "    and the client's address and name.",
        "LEN",
        "    Reports how many slow commands this node currently has on record.",
        "RESET",
        "    Discards this node's record of slow commands.",
    ])
}

// MARK: LATENCY

private func event(_ name: ByteView) -> LatencyMonitor.Event? {
    LatencyMonitor.Event.allCases.first { $0.name.withBytes { $0 == name } }
}

@Sendable
private func latencyLatest(_ call: inout Invocation) throws(CommandError) {
    let reply = call.reply.beginDeferredArray()
    var count = 0
    for event in LatencyMonitor.Event.allCases {
        let series = call.node.statistics.latency[event]
        guard let last = series.samples.last else { continue }
        call.reply.array(4)
        call.reply.bulk(event.name)
        call.reply.integer(last.unixSeconds)
        call.reply.integer(last.milliseconds)
        call.reply.integer(series.millisecondsMax)
        count += 1
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func latencyHistory(_ call: inout Invocation) throws(CommandError) {
    let samples = event(call.arguments[2]).map { call.node.statistics.latency[$0].samples } ?? []
    call.reply.array(samples.count)
    for sample in samples {
        call.reply.array(2)
        call.reply.integer(sample.unixSeconds)
        call.reply.integer(sample.milliseconds)
    }
}

@Sendable
private func latencyReset(_ call: inout Invocation) throws(CommandError) {
    var count = 0
    if call.arguments.count == 2 {
        for event in LatencyMonitor.Event.allCases where call.node.statistics.latency.reset(event) { count += 1 }
    } else {
        for index in 2..<call.arguments.count {
            if let event = event(call.arguments[index]), call.node.statistics.latency.reset(event) { count += 1 }
        }
    }
    call.reply.integer(count)
}

@Sendable
private func latencyGraph(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[2]
    guard let event = event(name), let last = call.node.statistics.latency[event].samples.last else {
        throw .quoting("ERR No samples available for event '", name)
    }
    let series = call.node.statistics.latency[event]
    let lowest = series.samples.map(\.milliseconds).min() ?? 0
    var text =
        "\(event.name) - high \(series.millisecondsMax) ms, low \(lowest) ms (all time high"
        + " \(series.millisecondsMax) ms)\n" + String(repeating: "-", count: 80) + "\n"
    // Four rows of dots, a column per sample, the newest on the right.
    let shown = series.samples.suffix(80)
    let range = max(series.millisecondsMax - lowest, 1)
    for row in stride(from: 3, through: 0, by: -1) {
        for sample in shown {
            let height = Int((sample.milliseconds - lowest) * 3 / range)
            text += height == row ? "o" : height > row ? "|" : " "
        }
        text += "\n"
    }
    text += "latest \(last.milliseconds) ms, \(max(call.nowMilliseconds / 1000 - last.unixSeconds, 0)) s ago\n"
    text.withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func latencyDoctor(_ call: inout Invocation) throws(CommandError) {
    var text = ""
    if call.node.settings.integer(.latencyMonitorThreshold) == 0 {
        text =
            "This node records no latency spikes, because latency-monitor-threshold is 0. To record events of 100 ms or more, run CONFIG SET latency-monitor-threshold 100.\n"
    } else {
        for event in LatencyMonitor.Event.allCases {
            let series = call.node.statistics.latency[event]
            guard let first = series.samples.first, let last = series.samples.last else { continue }
            let sum = series.samples.reduce(0) { $0 + $1.milliseconds }
            let count = Int64(series.samples.count)
            text +=
                "\(event.name): \(count) latency spikes (average \(sum / count)ms, worst"
                + " \(series.millisecondsMax)ms) over \(last.unixSeconds - first.unixSeconds) seconds.\n"
        }
        if text.isEmpty {
            text =
                "No event has reached latency-monitor-threshold since this node started, or since LATENCY RESET.\n"
        } else {
            text =
                "These events have reached latency-monitor-threshold:\n\n" + text
                + "\nSLOWLOG GET shows the commands that were slow.\n"
        }
    }
    text.withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func latencyHistogram(_ call: inout Invocation) throws(CommandError) {
    let reply = call.reply.beginDeferred(.map)
    var count = 0
    func add(_ row: CommandSpec) {
        let sum = call.node.statistics.sum(of: row)
        if sum.calls == 0 { return }
        count += 1
        call.reply.bulk(row.fullName)
        call.reply.map(2)
        call.reply.bulk("calls")
        call.reply.integer(Int64(sum.calls))
        call.reply.bulk("histogram_usec")
        let buckets = call.node.statistics.microsecondBuckets(sum)
        call.reply.map(buckets.count)
        for bucket in buckets {
            call.reply.integer(bucket.upTo)
            call.reply.integer(Int64(bucket.cumulated))
        }
    }
    // Naming a container command, such as CLIENT, also selects its subcommands.
    if call.arguments.count == 2 {
        for row in CommandTable.shared.commands { ([row] + row.subcommands).forEach(add) }
    } else {
        for index in 2..<call.arguments.count {
            guard let row = CommandTable.shared.find(fullName: call.arguments[index])?.pointee else { continue }
            ([row] + row.subcommands).forEach(add)
        }
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func latencyHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "DOCTOR",
        "    Summarizes the recorded spikes as text. A spike is recorded when an event takes",
        "    latency-monitor-threshold milliseconds or more. The events are command,",
        "    fast-command, expire-cycle and eviction-cycle.",
        "GRAPH event",
        "    Draws the most recent spikes of one event as a text chart.",
        "HISTOGRAM [command ...]",
        "    Shows how many calls finished within each power of two of microseconds,",
        "    for the named commands or for all that have been called.",
        "HISTORY event",
        "    Lists up to 160 spikes of one event, each with its Unix time and milliseconds.",
        "LATEST",
        "    Shows, for each event, the time and duration of its last spike and the longest duration.",
        "RESET [event ...]",
        "    Discards the spikes of the named events, or of all.",
    ])
}
