/// MEMORY: memory use per key and in total.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

private let about: StaticString = "nondeterministic_output request_policy:all_shards response_policy:special"

let memoryCommands: [Command] = [
    Command(
        name: "MEMORY", arity: -2, summary: "Groups the subcommands that explain this node's memory use.",
        since: "4.0.0",
        group: "server", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "DOCTOR", arity: 2, impact: .reads,
                summary:
                    "Checks for a high peak, excess resident memory and a nearly reached maxmemory, and describes the findings.",
                since: "4.0.0",
                group: "server", tips: about, handler: memoryDoctor),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "4.0.0", group: "server",
                handler: memoryHelp),
            Command(
                name: "MALLOC-STATS", arity: 2, impact: .reads, flags: [.walks],
                summary:
                    "Reports the bytes reserved by a2's allocator, used by data, and used by the replication backlog.",
                since: "4.0.0",
                group: "server", complexity: "O(1): it adds up the counters of 256 partitions.", tips: about,
                handler: memoryAllocator),
            Command(
                name: "PURGE", arity: 2, impact: .administers,
                summary: "Gives unused heap pages back to the operating system.",
                since: "4.0.0",
                group: "server", complexity: "Proportional to the size of the heap.",
                tips: "request_policy:all_shards response_policy:all_succeeded", handler: memoryPurge),
            Command(
                name: "STATS", arity: 2, impact: .reads, flags: [.walks],
                summary:
                    "Breaks this node's memory down into data, client buffers and replication backlog, with peak and fragmentation.",
                since: "4.0.0",
                group: "server", tips: about, handler: memoryStatistics),
            Command(
                name: "USAGE", arity: -3, flags: [.readOnly, .relayable], keys: [.one("RO", at: 2)],
                arguments: "key [SAMPLES count]",
                summary: "Reports how many bytes a key and its value occupy. SAMPLES 0 measures all elements.",
                since: "4.0.0",
                group: "server", handler: memoryUsage),
        ])
]

@Sendable
private func memoryUsage(_ call: inout Invocation) throws(CommandError) {
    var index = 3
    var samplesMax = 1
    while index < call.arguments.count {
        guard call.arguments.isWord(index, "samples"), index + 1 < call.arguments.count else { throw .syntax }
        let count = try call.arguments.integer(index + 1)
        guard count >= 0 else { throw .syntax }
        samplesMax = count == 0 ? .max : Int(count)
        index += 2
    }
    guard let description = call.key(2).describe() else { return call.reply.null() }
    // Add the key's share of its table: one slot plus spare capacity.
    call.reply.integer(description.entry.footprintBytes(samplesMax: samplesMax) + 10)
}

@Sendable
private func memoryStatistics(_ call: inout Invocation) throws(CommandError) {
    call.effect = .walk(SurveyWalk(call.node) { call, survey in replyMemoryStatistics(&call, survey) })
}

private func replyMemoryStatistics(_ call: inout Invocation, _ survey: KeyCensus) {
    let readings = call.node.process.readings()
    let memory = call.node.memory.usedAndPeakBytes()
    let data = call.node.memory.dataBytes
    let keys = survey.keyCount
    let numbers: [(StaticString, Int)] = [
        ("peak.allocated", memory.peak), ("total.allocated", memory.used),
        ("startup.allocated", 0), ("replication.backlog", call.node.backlog.residentBytes), ("clients.slaves", 0),
        ("clients.normal", readings.clientBytes), ("cluster.links", 0), ("aof.buffer", 0), ("lua.caches", 0),
        ("functions.caches", 0), ("overhead.total", call.node.backlog.residentBytes + readings.clientBytes),
        ("keys.count", keys), ("keys.bytes-per-key", keys == 0 ? 0 : data / keys),
        ("dataset.bytes", data),
    ]
    call.reply.map(numbers.count + 4)
    for (name, value) in numbers {
        call.reply.bulk(name)
        call.reply.integer(value)
    }
    call.reply.bulk("dataset.percentage")
    call.reply.double(memory.used == 0 ? 0 : Double(data) * 100 / Double(memory.used))
    call.reply.bulk("peak.percentage")
    call.reply.double(memory.peak == 0 ? 0 : Double(memory.used) * 100 / Double(memory.peak))
    call.reply.bulk("fragmentation")
    call.reply.double(memory.used == 0 ? 0 : Double(readings.residentBytes) / Double(memory.used))
    call.reply.bulk("fragmentation.bytes")
    call.reply.integer(readings.residentBytes - memory.used)
}

@Sendable
private func memoryDoctor(_ call: inout Invocation) throws(CommandError) {
    let readings = call.node.process.readings()
    let memory = call.node.memory.usedAndPeakBytes()
    let limit = call.node.memory.limitBytes
    var text = ""
    if memory.used < 5 << 20 {
        text =
            "This node uses less than 5 MB, which is too little for a meaningful analysis.\n"
    } else {
        if Double(memory.peak) > Double(memory.used) * 1.5 {
            text += " * Peak memory: \(String(humanBytes: memory.peak)), more than 150% of what is in use now.\n"
        }
        let resident = Double(readings.residentBytes)
        if resident > Double(memory.used + call.node.backlog.residentBytes) * 1.4 {
            text +=
                " * Resident memory is \(String(humanBytes: readings.residentBytes)) for"
                + " \(String(humanBytes: memory.used)) of data. MEMORY PURGE may give some back.\n"
        }
        if limit > 0, memory.used > limit / 10 * 9 {
            text += " * Data takes more than 90% of maxmemory. Raise the limit or delete keys.\n"
        }
        text =
            text.isEmpty
            ? "Peak and resident memory are in proportion to the data, and maxmemory is not close.\n"
            : "This node's memory use needs attention:\n\n" + text
    }
    text.withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func memoryAllocator(_ call: inout Invocation) throws(CommandError) {
    call.effect = .walk(
        SurveyWalk(call.node) { call, survey in
            let used = call.node.memory.dataBytes
            "spans:\(survey.spanBytes) used:\(used) backlog:\(call.node.backlog.residentBytes)\n".withBytes {
                call.reply.verbatim("txt", $0)
            }
        })
}

@Sendable
private func memoryPurge(_ call: inout Invocation) throws(CommandError) {
    call.node.process.releaseMemory()
    call.reply.ok()
}

@Sendable
private func memoryHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "DOCTOR",
        "    Checks for a high peak, excess resident memory and a nearly reached maxmemory.",
        "MALLOC-STATS",
        "    Reports the bytes reserved by a2's allocator (spans), used by data (used),",
        "    and used by the replication backlog (backlog).",
        "PURGE",
        "    Gives unused heap pages back to the operating system.",
        "STATS",
        "    Breaks this node's memory down into data, client buffers and replication backlog.",
        "USAGE key [SAMPLES count]",
        "    Reports how many bytes a key and its value occupy. Elements that are not packed are",
        "    extrapolated from a sample of at least 64; SAMPLES 0 measures all.",
    ])
}
