/// `a2 inspect versions`, `peers` and `node`: the state that running nodes report.
import A2Base
import A2DataTools
import A2Health
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

enum VersionsVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        let names = try NodeAccess.nodes(tool.arguments)
        var seen: [(node: String, latest: VersionVector, partitions: [(Int, VersionVector)])] = []
        var authors: [Int: String] = [:]
        for name in names {
            let connection = try NodeAccess.connect(name, tool.arguments)
            let reply = try connection.ask("A2.VERSIONS")
            let info = try connection.info("a2")
            authors[Int(info.integer("a2_replica") ?? 0)] = info["a2_name"]
            for peer in (try connection.ask("A2.PEERS").elements ?? []).map(PeerLine.init) {
                authors[peer.replica] = peer.name
            }
            var latest = VersionVector()
            var partitions: [(Int, VersionVector)] = []
            for entry in reply.entries ?? [] {
                var versions = VersionVector()
                for pair in entry.value.entries ?? [] {
                    if let stamp = pair.value.text.flatMap({ StampText.stamp($0) }) { versions.advance(to: stamp) }
                }
                partitions.append((Int(entry.key.integer ?? 0), versions))
                latest.formUnion(versions)
            }
            seen.append((name, latest, partitions))
        }
        if tool.isJSON {
            tool.printJSON { json in
                json.array("nodes") { json in
                    for node in seen {
                        json.object { json in
                            json.field("node", node.node)
                            json.field("latest", node.latest)
                            json.object("partitions") { json in
                                for (partition, versions) in node.partitions {
                                    json.key("\(partition)")
                                    json.array { json in for stamp in versions.stamps { json.value(stamp.description) }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        } else {
            printText(seen.map { ($0.node, $0.latest, $0.partitions.count) }, authors: authors, tool)
        }
        return ExitStatus.success
    }

    private static func printText(
        _ seen: [(node: String, latest: VersionVector, partitions: Int)], authors: [Int: String], _ tool: Tool
    ) {
        var newest = VersionVector()
        for node in seen { newest.formUnion(node.latest) }
        for node in seen {
            tool.print("\(node.node): writes in \(node.partitions) of \(Slots.partitionCount) partitions")
            for stamp in newest.stamps {
                let here = node.latest[stamp.replica]
                let behind = stamp.unixMilliseconds - here.unixMilliseconds
                let note = here == stamp ? "" : here.isZero ? "" : "  \(behind) ms behind the latest seen anywhere"
                let text = here.isZero ? "nothing seen" : TimeText.utc(here.unixMilliseconds) + "  \(here)" + note
                let author = authors[Int(stamp.replica.rawValue)].map { " (\($0))" } ?? ""
                tool.print("    replica \(stamp.replica)\(author)  \(text)")
            }
        }
    }
}

enum PeersVerb {
    private static let columns = [
        "id", "name", "region", "address", "membership", "health", "outgoing", "incoming", "lag-ms", "rtt-ms",
        "pending-frames", "pending-bytes",
    ]

    static func run(_ tool: Tool) throws -> Int32 {
        let names = try NodeAccess.nodes(tool.arguments)
        let replies = try names.map { try NodeAccess.connect($0, tool.arguments).ask("A2.PEERS") }
        if tool.isJSON {
            tool.printJSON { json in
                json.array("nodes") { json in
                    for (name, reply) in zip(names, replies) {
                        json.object { json in
                            json.field("node", name)
                            json.array("peers") { json in for peer in reply.elements ?? [] { json.pairs(peer) } }
                        }
                    }
                }
            }
            return ExitStatus.success
        }
        for (name, reply) in zip(names, replies) {
            let peers = reply.elements ?? []
            tool.print("\(name): " + (peers.isEmpty ? "no peers" : "\(peers.count) peers"))
            if peers.isEmpty { continue }
            var table = [columns]
            for peer in peers { table.append(columns.map { peer[$0].map { ReplyText.short($0) } ?? "-" }) }
            tool.print(table: table, margin: "    ")
        }
        return ExitStatus.success
    }
}

extension JSONWriter {
    /// A map, or its flat RESP2 form.
    mutating func pairs(_ reply: ReplyValue) {
        object { json in
            for pair in reply.entries ?? [] {
                json.key(pair.key.text ?? "")
                json.reply(pair.value)
            }
        }
    }
}

/// A one-page health summary.
enum NodeVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        let names = try NodeAccess.operandOrNodes(tool.arguments)
        var status = ExitStatus.success
        for name in names {
            let connection = try NodeAccess.connect(name, tool.arguments)
            let page = NodePage(try connection.info(), try connection.ask("A2.PEERS").elements ?? [])
            let findings = NodeHealth.all(in: try connection.call("A2.HEALTH"), of: name)[0].findings
            let isHealthy = !findings.contains(where: \.isProblem)
            if !isHealthy { status = ExitStatus.negative }
            if tool.isJSON {
                tool.printJSON { json in
                    json.field("node", name)
                    json.field("healthy", isHealthy)
                    json.field("findings", JSONValue.list(findings.map(\.json)))
                    json.object("info") { json in
                        for section in page.info.sections {
                            json.key(section.name.lowercased())
                            json.object { json in
                                for field in section.distinctFields {
                                    json.key(field.name)
                                    json.value(field.value)
                                }
                            }
                        }
                    }
                }
            } else {
                tool.print("\(name): " + (isHealthy ? "healthy" : "needs attention"))
                tool.print(page.rows.map { ("  " + $0.0, $0.1) })
                for finding in findings { tool.print(finding.paragraph) }
            }
        }
        return status
    }
}

/// A node's key figures.
struct NodePage {
    let info: InfoText
    private let peers: [ReplyValue]

    init(_ info: InfoText, _ peers: [ReplyValue]) {
        self.info = info
        self.peers = peers
    }

    private func text(_ name: String) -> String { info[name] ?? "-" }

    var rows: [(String, String)] {
        let keyspace = info.section("keyspace")?.fields.map { "\($0.name) \($0.value)" } ?? []
        return [
            ("version", "a2 \(text("a2_version")), Redis \(text("redis_version"))"),
            (
                "node",
                "\(text("a2_replica")) '\(text("a2_name"))' of cluster '\(text("a2_cluster"))', region '\(text("a2_region"))'"
            ),
            ("up", "\(text("uptime_in_seconds")) s, process \(text("process_id"))"),
            ("clients", "\(text("connected_clients")) of \(text("maxclients"))"),
            ("memory", "\(text("used_memory_human")), \(memoryLimit), policy \(text("maxmemory_policy"))"),
            ("commands", "\(text("total_commands_processed")), \(text("instantaneous_ops_per_sec")) a second"),
            ("keys", keyspace.isEmpty ? "none" : keyspace.joined(separator: "; ")),
            ("peers", "\(text("a2_peers_up")) of \(text("a2_peers")) linked\(lag)"),
            ("stable", "\(text("a2_stable_ms")) ms ago"),
            ("frames", "\(text("a2_frames_total")) written, \(text("a2_frames_applied")) applied from peers"),
            (
                "backlog",
                "\(text("a2_window_bytes")) of \(text("a2_window_capacity_bytes")) bytes; a ring buffer, normally full"
            ),
            ("repairs", "\(text("a2_keys_repaired")) keys, \(text("a2_states_joined")) states joined"),
            ("disk", text("a2_ephemeral") == "1" ? "none: memory only" : "last save \(text("rdb_last_bgsave_status"))"),
        ] + (info["a2_spread"] == "1" ? [("partitions", partitions)] : [])
    }

    private var partitions: String {
        "\(PartitionSet(phaseLetters: info["a2_partition_phases"]).count) of \(Slots.partitionCount), so the keys above are "
            + "a part; home of \(text("a2_partitions_home")), \(text("a2_moves")) moving, \(text("a2_copies")) copies"
    }

    private var memoryLimit: String {
        info.integer("maxmemory") == 0 ? "no limit" : "at most \(text("maxmemory_human"))"
    }

    private var presentPeers: [ReplyValue] {
        peers.filter { ["member", "joining"].contains($0["membership"]?.text) }
    }

    /// A silent peer's lag is unknown. It is named, so that the maximum does not seem to include it.
    private var lag: String {
        let unknown = presentPeers.filter { $0["lag-ms"]?.integer == nil }
        let most = presentPeers.compactMap { $0["lag-ms"]?.integer }.max()
        let names = unknown.map { $0["name"]?.text ?? "?" }.joined(separator: ", ")
        return (most.map { ", lag at most \($0) ms" } ?? "") + (unknown.isEmpty ? "" : ", unknown of \(names)")
    }
}
