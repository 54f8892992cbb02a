/// `:hot`: the most used keys. An a2 node samples them itself; other servers need MONITOR.
import A2Base
import A2OS
import A2RESP
import A2RESPClient

final class HotSurvey: Survey {
    private struct Key: Hashable {
        let database: Int64
        let name: [UInt8]
    }

    private struct Counts {
        var keys: [Key: (uses: Int64, writes: Int64)] = [:]
        var uses: Int64 = 0
        var milliseconds: Int64 = 1

        func perSecond(_ count: Int64) -> Double { Double(count) * 1000 / Double(max(milliseconds, 1)) }
    }

    private var found: [String: Counts] = [:]
    private var refusals: [String] = []

    private static let keysMax = 100

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.HOT \(Self.keysMax)")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        let reply = try replies[0].checked()
        var counts = Counts(uses: reply.amount("uses"), milliseconds: reply.amount("length-ms"))
        for key in reply["keys"]?.elements ?? [] {
            counts.keys[Key(database: key.amount("db"), name: key["key"]?.bytes ?? [])] = (
                key.amount("uses"), key.amount("writes")
            )
        }
        found[node.address] = counts
        return nil
    }

    /// Counts the keys that one server's MONITOR shows, and blocks meanwhile. Servers are thus monitored one after the
    /// other, so that only one is slowed at a time.
    func monitor(_ node: ClusterNode, milliseconds: Int64, isStopped: @escaping () -> Bool) {
        do throws(ClientError) {
            let connection = try Connection(
                node.endpoint, clientName: ClusterLink.clientName, isGivenUp: isStopped)
            if let error = try connection.call("MONITOR").errorText { throw .refused(error) }
            let start = SystemClock.monotonicTime
            var lines = [ReplyValue]()
            var counts = Counts()
            // Read first and count later, because unread lines pile up in the server.
            while counts.milliseconds < milliseconds, lines.count < 200_000, !isStopped() {
                _ = Readiness.wait(connection.descriptor, timeoutMilliseconds: 20)
                _ = try connection.receive()
                lines += connection.takePushes().map { .simple(Array(($0.bytes ?? []).prefix(4096))) }
                counts.milliseconds = SystemClock.monotonicTime - start
            }
            connection.close()
            for line in lines { Self.count(line.text ?? "", into: &counts) }
            found[node.reading.address] = counts
        } catch { refusals.append("\(node.reading.label): \(ViewText.plain(error.description))") }
    }

    /// Counts the keys in one line of MONITOR, such as `1700000000.000001 [0 127.0.0.1:50000] "GET" "k"`. The line may
    /// be cut in its last word.
    private static func count(_ line: String, into counts: inout Counts) {
        let parts = LineWords(line)
        let words = parts.ranges.dropFirst(3).compactMap { Quoting.words(of: Array(parts.bytes[$0]))?.first }
        guard let entry = Catalog.builtIn.find(words.prefix(1).map { String(decoding: $0, as: UTF8.self) })?.entry
        else { return }
        let database = Int64(parts.text(parts.ranges[1]).dropFirst()) ?? 0
        // BLPOP's timeout follows its keys.
        for index in words.indices.dropLast(max(-entry.keys.last - 1, 0)) where entry.isKey(at: index) {
            let key = Key(database: database, name: words[index])
            counts.uses += 1
            counts.keys[key, default: (0, 0)].uses += 1
            if entry.isWrite { counts.keys[key]?.writes += 1 }
        }
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        var sums = [Key: (uses: Double, writes: Double, nodes: [String])]()
        var total = 0.0
        for (node, counts) in reading.paired(with: found) {
            total += counts.perSecond(counts.uses)
            for (key, own) in counts.keys {
                let sum = sums[key] ?? (0, 0, [])
                sums[key] = (
                    sum.uses + counts.perSecond(own.uses), sum.writes + counts.perSecond(own.writes),
                    sum.nodes + [node.label]
                )
            }
        }
        let hottest = sums.sorted {
            $0.value.uses == $1.value.uses
                ? $0.key.name.lexicographicallyPrecedes($1.key.name) : $0.value.uses > $1.value.uses
        }
        func rate(_ value: Double) -> String {
            value < 10 ? String(fixed: value, decimals: 1) : ViewNumber.count(Int64(value))
        }
        func fine(_ value: Double) -> Int64 { Int64(min(value, 1e12) * 1000) }
        let rows = hottest.prefix(Self.keysMax).map { key, sum in
            ViewList.Row(
                cells: [
                    ViewCell(ViewText.key(key.name), .name), ViewCell(key.database == 0 ? "" : "\(key.database)"),
                    ViewCell(rate(sum.uses)),
                    ViewCell(ViewNumber.share(fine(sum.uses), of: fine(total))),
                    ViewBars.bar(fine(sum.uses), of: fine(hottest[0].value.uses), style),
                    ViewCell(ViewNumber.share(fine(sum.writes), of: fine(sum.uses))),
                    ViewCell(reading.nodes.count > 1 ? sum.nodes.joined(separator: " ") : ""),
                ],
                json: [
                    "key": .bytes(key.name), "database": .integer(key.database), "uses_per_second": .number(sum.uses),
                    "writes_per_second": .number(sum.writes), "nodes": .list(sum.nodes.map { .text($0) }),
                ], opens: .value(NamedKey(name: key.name, database: Int(key.database))))
        }
        let unheard = reading.nodes.first { $0.condition.isForeign && found[$0.address] == nil }
        let advice = unheard.map {
            [
                "\($0.version) does not keep them. ':hot --monitor 1s' listens to MONITOR, which can halve its throughput for that second."
            ]
        }
        let length = ViewNumber.duration(milliseconds: found.values.map(\.milliseconds).max() ?? 0)
        return ViewList(
            name: "hot",
            summary: found.isEmpty
                ? "no hot keys are known"
                : "\(rate(total)) uses of keys a second, sampled over \(length)"
                    + (rows.isEmpty && total > 0 ? "; no key stands out" : ""),
            columns: Self.columns, rows: rows, facts: ["uses_per_second": .number(total)],
            notes: refusals.isEmpty ? advice ?? [] : refusals,
            isMissing: unheard != nil)
    }

    private static let columns = [
        ViewColumn(title: "KEY", sufficientWidth: 24), ViewColumn(title: "DB", isRight: true),
        ViewColumn(title: "USES/S", isRight: true),
        ViewColumn(title: "SHARE", isRight: true), ViewColumn(title: "", isWhole: true, rank: 3),
        ViewColumn(title: "WRITES", isRight: true, rank: 1),
        ViewColumn(title: "ON", rank: 2, sufficientWidth: 20),
    ]
}
