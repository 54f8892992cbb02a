/// One key on several nodes: replies to TYPE, PEXPIRETIME, a read and A2.META become rows of a comparison.
import A2Base

enum ClusterKey {
    private static let shownBytesMax = 64

    /// The requests for a key's type, deadline and metadata, in this order.
    static func firstRequests(_ key: [UInt8], of node: NodeReading) -> [[[UInt8]]] {
        // TYPE is sent in place of a command that the server lacks, so that the replies keep their positions.
        ["TYPE", (node.majorVersion ?? 7) >= 7 ? "PEXPIRETIME" : "TYPE", node.isAnswering ? "A2.META" : "TYPE"].map {
            request($0, key)
        }
    }

    /// A key's value as a cell of the table. It is abbreviated, and sets and hashes are sorted so that equal values
    /// look the same.
    static func valueCell(type: String, _ reply: ClusterReply) -> SideCell {
        if let error = reply.error { return SideCell(error) }
        if type == "string" || type == "ReJSON-RL", let bytes = reply.bytes {
            let isCut = bytes.count > shownBytesMax
            let shown = ViewText.quoted(Array(bytes.prefix(shownBytesMax)))
            return SideCell(isCut ? shown + "… (\(ViewNumber.bytes(Int64(bytes.count))))" : shown, .bytes(bytes))
        }
        var parts: [String]
        if type == "hash" || type == "zset", let members = reply.members {
            parts = members.map { flat($0.name) + "=" + flat($0.value) }
        } else {
            parts = (reply.elements ?? []).map(flat)
        }
        if type == "set" || type == "hash" { parts.sort() }
        let text = parts.joined(separator: " ")
        return SideCell(ViewText.cut(text, to: shownBytesMax), .list(parts.map { .text($0) }))
    }

    static func flat(_ reply: ClusterReply) -> String {
        if let bytes = reply.bytes { return ViewText.key(bytes) }
        return "[" + (reply.elements ?? []).map(flat).joined(separator: " ") + "]"
    }

    static func deadlineCell(unixMilliseconds: Int64, now: Int64) -> SideCell {
        switch unixMilliseconds {
        case -1: SideCell("never", .null)
        case -2: SideCell("absent", .null)
        default:
            SideCell(
                ViewNumber.moment(unixMilliseconds: unixMilliseconds)
                    + " (in \(ViewNumber.duration(milliseconds: max(unixMilliseconds - now, 0))))",
                .integer(unixMilliseconds))
        }
    }

    // MARK: A2.META

    /// The rows of `:show --meta`. `replies` by node: nil where it did not answer, null where it does not have the key.
    static func metaRows(_ replies: [ClusterReply?], of cluster: ClusterReading, nowMilliseconds now: Int64)
        -> [SideRow]
    {
        func row(_ name: String, isShared: Bool = true, _ cell: (ClusterReply) -> SideCell?) -> SideRow {
            SideRow(name: name, cells: replies.map { $0.flatMap(cell) }, isShared: isShared)
        }
        func number(_ name: String) -> (ClusterReply) -> SideCell? {
            { $0.number(name).map { SideCell("\($0)", .integer($0)) } }
        }
        // Each node drops merge metadata independently, once every member has the write.
        let settled = Set(replies.compactMap { $0?["settled"]?.boolean })
        let isComparable = settled.count <= 1
        // Only a string's stamp is the same on all nodes. A collection's own stamp shows when this node last changed or
        // loaded it; the replicated stamps are on its elements.
        let isReplicated = replies.allSatisfy { ($0?["type"]?.text ?? "string") == "string" }
        var rows = [
            row("type") { reply in reply.isNull ? SideCell("absent", .null) : reply["type"]?.text.map { SideCell($0) }
            },
            row("stamp", isShared: isReplicated) { $0["stamp"]?.text.map { SideCell($0) } },
            row("written", isShared: isReplicated) { reply in
                reply.number("written-ms").map { SideCell(ViewNumber.moment(unixMilliseconds: $0), .integer($0)) }
            },
            row("written by", isShared: isReplicated) {
                $0["replica"]?.text.map { SideCell(cluster.label(ofReplica: $0), .text($0)) }
            },
            row("expires") { reply in
                reply["deadline-ms"].map { deadlineCell(unixMilliseconds: $0.number ?? -1, now: now) }
            },
            row("value bytes", number("value-bytes")),
            row("form", isShared: false) { $0["form"]?.text.map { SideCell($0) } },
            row("memory bytes", isShared: false, number("size-bytes")),
            row("slot", isShared: false, number("slot")), row("partition", isShared: false, number("partition")),
            row("settled", isShared: false) { reply in
                reply["settled"]?.boolean.map { SideCell($0 ? "yes" : "no", .boolean($0)) }
            },
        ]
        rows += baseRows(replies, isComparable) + incrementRows(replies, of: cluster, isComparable)
        if replies.contains(where: { ($0?.number("patches") ?? 0) > 0 }) {
            rows.append(row("patches", isShared: isComparable, number("patches")))
        }
        return rows
    }

    /// One row for each concurrently written value.
    private static func baseRows(_ replies: [ClusterReply?], _ isComparable: Bool) -> [SideRow] {
        let stamps = Set(replies.flatMap { ($0?["bases"]?.elements ?? []).map { $0.text("stamp") } }).sorted()
        return stamps.map { stamp in
            let cells = replies.map { reply -> SideCell? in
                let base = (reply?["bases"]?.elements ?? []).first { $0.text("stamp") == stamp }
                return base.map { base in
                    let size = base.number("value-bytes") ?? 0
                    let deadline = base.number("deadline-ms")
                    let until = deadline.map { ", until \(ViewNumber.moment(unixMilliseconds: $0))" } ?? ""
                    return SideCell(
                        "\(size) bytes\(until)",
                        ["value_bytes": .integer(size), "deadline_ms": deadline.map { .integer($0) } ?? .null])
                }
            }
            return SideRow(name: "value of \(stamp)", cells: cells, isShared: isComparable)
        }
    }

    /// The increments of each replica.
    private static func incrementRows(_ replies: [ClusterReply?], of cluster: ClusterReading, _ isComparable: Bool)
        -> [SideRow]
    {
        let runs = replies.map { ($0?["increments"]?.elements ?? []) }
        let replicas = Set(runs.flatMap { $0.compactMap { Replica(spelled: $0.text("replica")) } }).sorted()
        return replicas.map { replica in
            let cells = runs.map { runs -> SideCell? in
                let own = runs.filter { $0.text("replica") == "\(replica)" }
                guard !own.isEmpty else { return nil }
                let text = own.map { "\($0.text("sum")) (\($0.text("stamp")))" }.joined(separator: ", ")
                return SideCell(
                    text, .list(own.map { ["sum": .text($0.text("sum")), "stamp": .text($0.text("stamp"))] }))
            }
            let name = cluster.label(ofReplica: "\(replica)")
            let hasSeveral = replicas.count { cluster.label(ofReplica: "\($0)") == name } > 1
            let author = name + (hasSeveral ? " as \(replica)" : "")
            return SideRow(name: "added by \(author)", cells: cells, isShared: isComparable)
        }
    }
}
