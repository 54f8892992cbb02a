/// The queries for the console's views: each gathers data from the nodes and returns a view.
import A2Base
import A2OS
import A2ToolSupport

struct ClusterQuestions {
    let gatherer: ClusterGatherer
    /// The database of `:show`.
    var database = 0

    func lag() -> ViewLag { ViewLag(reading: gatherer.read()) }

    func digest(
        of reading: ClusterReading? = nil, showsPartitions: Bool = false, all: Bool = false,
        report: @escaping (ScanProgress) -> Void = { _ in }
    ) -> ViewDigest {
        let comparison = ClusterComparison(
            gatherer, reading ?? gatherer.read(), bounds: all ? .all : ClusterComparison.Bounds())
        comparison.report = report
        return ViewDigest(reading: comparison.run(), showsPartitions: showsPartitions, showsAll: all)
    }

    // MARK: One key

    private var select: [[[UInt8]]] { database == 0 ? [] : [[Array("SELECT".utf8), Array("\(database)".utf8)]] }

    /// Sends requests about a key to the nodes at `places`, and returns the replies by node. A node that does not
    /// answer, or refuses SELECT, has no entry and is marked as silent in `reading`.
    private func ask(
        _ reading: inout ClusterReading, _ places: [Int], _ requests: (Int) -> [[[UInt8]]]
    ) -> [Int: [ClusterReply]] {
        // On spread data each holder must read its own copy, or all would show the value at the key's home.
        let readingOwn = places.filter { reading.nodes[$0].isSpread && reading.nodes[$0].relay == nil }
        let outcomes = gatherer.ask(
            Dictionary(
                uniqueKeysWithValues: places.map { place in
                    let own = requests(place)
                    return (
                        place,
                        select
                            + (readingOwn.contains(place) ? [request("READONLY")] + own + [request("READWRITE")] : own)
                    )
                }))
        var found: [Int: [ClusterReply]] = [:]
        for place in places {
            switch outcomes[place] {
            case .replies(let replies):
                if !select.isEmpty, let error = replies.first?.error {
                    reading.nodes[place].condition = .silent("SELECT \(database): \(error)")
                } else {
                    let added = readingOwn.contains(place) ? 1 : 0
                    found[place] = Array(replies.dropFirst(select.count + added).dropLast(added))
                }
            case .failure(let reason): reading.nodes[place].condition = .silent(reason)
            case nil: break
            }
        }
        return found
    }

    /// The nodes that answer and have the key's partition.
    private func holders(of key: [UInt8], _ reading: ClusterReading) -> [Int] {
        let partition = key.withView { Slots.partition(of: $0) }
        return reading.nodes.indices.filter {
            !reading.nodes[$0].condition.isSilent && reading.nodes[$0].partitions.contains(partition)
        }
    }

    /// A key's value on every node that holds it, and the replica that wrote it. If the copies differ, this also finds
    /// out whether a write is in flight or they have diverged.
    func diff(_ key: [UInt8]) -> ViewSides {
        var reading = gatherer.read()
        var sides = sides(of: key, &reading)
        var waited = Int64(0)
        var agreement: Agreement?
        if sides.differs, reading.answering.count > 1,
            reading.answering.filter(holders(of: key, reading).contains) == sides.answering
        {
            let comparison = ClusterComparison(gatherer, reading)
            if let verdict = comparison.agreement(of: key, database: database) {
                agreement = verdict.agreement
                waited = verdict.waitedMilliseconds
                // Reread, so that the values match the verdict.
                sides = self.sides(of: key, &reading)
            }
        }
        sides.agreement = agreement
        sides.waitedMilliseconds = waited
        return sides
    }

    private func sides(of key: [UInt8], _ reading: inout ClusterReading) -> ViewSides {
        let nodes = reading.nodes
        let first = ask(&reading, holders(of: key, reading)) { ClusterKey.firstRequests(key, of: nodes[$0]) }
            .filter { Redirection($0.value[0].value) == nil }
        for (place, replies) in first {
            if let error = replies[0].error { reading.nodes[place].condition = .silent("TYPE: \(error)") }
        }
        let second = ask(&reading, first.filter { $0.value[0].error == nil }.keys.sorted()) { place in
            let type = first[place]?[0].text ?? "none"
            return [
                ValueRequests.read(type: type, key) ?? [Array("TYPE".utf8), key],
                ValueRequests.size(type: type, key) ?? [Array("TYPE".utf8), key],
            ]
        }
        func row(_ name: String, isShared: Bool = true, _ cell: (Int) -> SideCell?) -> SideRow {
            let cells = reading.nodes.indices.map { first[$0] != nil && second[$0] != nil ? cell($0) : nil }
            return SideRow(name: name, cells: cells, isShared: isShared)
        }
        func type(_ place: Int) -> String { first[place]?[0].text ?? "none" }
        let now = SystemClock.wallMilliseconds
        let rows = [
            row("type") { place in type(place) == "none" ? SideCell("absent", .null) : SideCell(type(place)) },
            row("value") { place in
                guard type(place) != "none", let reply = second[place]?[0] else { return nil }
                return ClusterKey.valueCell(type: type(place), reply)
            },
            row("size") { place in
                guard type(place) != "none" else { return nil }
                return second[place]?[1].number.map { SideCell("\($0)", .integer($0)) }
            },
            row("expires") { place in
                guard type(place) != "none", let deadline = first[place]?[1].number else { return nil }
                return ClusterKey.deadlineCell(unixMilliseconds: deadline, now: now)
            },
            row("written by", isShared: false) { place in
                first[place]?[2]["replica"]?.text.map { SideCell(reading.label(ofReplica: $0), .text($0)) }
            },
            row("written", isShared: false) { place in
                first[place]?[2].number("written-ms").map {
                    SideCell(ViewNumber.moment(unixMilliseconds: $0), .integer($0))
                }
            },
        ].filter { row in row.cells.contains { $0 != nil } }
        return ViewSides(
            name: "diff", key: key, nodes: reading.nodes, rows: rows,
            answering: second.keys.sorted())
    }

    /// A key's metadata on all its holders, or on one node: the first named one, or a holder if that node is none.
    func meta(_ key: [UInt8], all: Bool) -> ViewSides {
        var reading = gatherer.read()
        let holders = reading.answering.filter(holders(of: key, reading).contains)
        var named = gatherer.placeNamedFirst
        if reading.isSpread, !holders.contains(where: { $0 == named }), let holder = holders.first { named = holder }
        let places = all ? holders : holders.filter { $0 == named }
        let replies = ask(&reading, places) { _ in [[Array("A2.META".utf8), key]] }
        let byNode = reading.nodes.indices.map { replies[$0]?.first }
        for (place, reply) in byNode.enumerated() {
            if let error = reply?.error { reading.nodes[place].condition = .silent("A2.META: \(error)") }
        }
        let rows = ClusterKey.metaRows(byNode, of: reading, nowMilliseconds: SystemClock.wallMilliseconds)
            .filter { row in row.cells.contains { $0 != nil } }
        let sides = ViewSides(
            name: "meta", key: key, nodes: reading.nodes, rows: rows, answering: replies.keys.sorted())
        return all ? sides : sides.only(named)
    }
}
