/// The reply to A2.PLACEMENT: where the partitions of a spread cluster are, as one node knows it.
import A2Base
import A2RESP

public struct PlacementReading: Sendable {
    public struct Member: Sendable {
        public let id: Int
        public let name: String
        public let region: String
        public let zone: String
        public let weight: Int
        public let isUp: Bool
        /// Empty for the node that replied.
        public let clientAddress: String
    }

    public struct Partition: Sendable {
        public let home: Int?
        public let planned: [Int]
        public let liveCopies: Int
        /// The partition's phase on each node, by node id. Nodes whose holding is unknown have no entry.
        public let phases: [Int: HoldingPhase]
        /// Why the replying node's move of this partition is waiting, and for which nodes if they are known; nil if no
        /// move waits.
        public let wait: (reason: String, nodes: [Int])?
    }

    public let isSpread: Bool
    /// The node that replied, and its region.
    public let node: Int
    public let region: String
    public let copies: Int
    public let members: [Member]
    /// All partitions, indexed by their number.
    public let partitions: [Partition]

    /// Nil if the reply is not a valid reply to A2.PLACEMENT.
    public init?(_ reply: ReplyValue) {
        func number(_ value: ReplyValue?) -> Int? { value?.integer.flatMap { 0...65_535 ~= $0 ? Int($0) : nil } }
        func numbers(_ value: ReplyValue?) -> [Int] { (value?.elements ?? []).compactMap(number) }
        guard let rows = reply["partitions"]?.elements, rows.count == Slots.partitionCount,
            let node = number(reply["node"]), let copies = number(reply["copies"])
        else { return nil }
        self.node = node
        self.copies = copies
        isSpread = reply["spread"]?.integer == 1
        region = reply["region"]?.text ?? ""
        members = (reply["members"]?.elements ?? []).map(\.fields).map {
            Member(
                id: number($0["id"]) ?? 0, name: $0["name"]?.text ?? "", region: $0["region"]?.text ?? "",
                zone: $0["zone"]?.text ?? "", weight: number($0["weight"]) ?? 0,
                isUp: $0["up"]?.integer == 1, clientAddress: $0["client-address"]?.text ?? "")
        }
        partitions = rows.map(\.fields).map { row in
            var phases: [Int: HoldingPhase] = [:]
            for entry in row["phases"]?.entries ?? [] {
                phases[number(entry.key) ?? 0] = HoldingPhase.allCases.first { $0.name == entry.value.text }
            }
            return Partition(
                home: number(row["home"]), planned: numbers(row["planned"]),
                liveCopies: number(row["live-copies"]) ?? 0,
                phases: phases, wait: row["waits-for"]?.text.map { ($0, numbers(row["waits-for-nodes"])) })
        }
    }

    /// The members that have a partition's data, in the order in which to try them: first those that are up, and among
    /// equals the home, then those in the replying node's region.
    public func holders(of partition: Int) -> [Member] {
        let row = partitions[partition]
        func rank(_ member: Member) -> (Int, Int, Int, Int) {
            (member.isUp ? 0 : 1, member.id == row.home ? 0 : 1, member.region == region ? 0 : 1, member.id)
        }
        return members.filter { row.phases[$0.id]?.hasData == true }.sorted { rank($0) < rank($1) }
    }

    public func partitions(where isIncluded: (Partition) -> Bool) -> PartitionSet {
        PartitionSet(partitions.indices.filter { isIncluded(partitions[$0]) })
    }
}

extension PartitionSet {
    /// The partitions whose data a node has, from the field a2_partition_phases of its INFO. All partitions if that
    /// field is missing or malformed.
    public init(phaseLetters: String?) {
        guard let letters = phaseLetters.map({ [Character]($0) }), letters.count == Slots.partitionCount else {
            self = .all
            return
        }
        let withData = HoldingPhase.allCases.filter(\.hasData).map(\.name.first)
        self.init(letters.indices.filter { withData.contains(letters[$0]) })
    }

    /// For messages, such as "3, 17, 40 and 58 more".
    public var brief: String {
        let all = array
        let shownMax = 8
        return all.prefix(shownMax).map { "\($0)" }.joined(separator: ", ")
            + (all.count > shownMax ? " and \(all.count - shownMax) more" : "")
    }
}
