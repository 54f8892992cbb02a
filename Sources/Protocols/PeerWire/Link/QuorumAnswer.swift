/// A holder's reply to the question that precedes a command with the consistency `quorum`.
///
///     round, isDurable(1), isIntact(1), count, then for each partition: its number and version vector as in `versions`, and its phase(1)
import A2Base

public struct QuorumAnswer: Equatable, Sendable {
    public struct Copy: Equatable, Sendable {
        public var contents: PartitionVersions
        public var phase: HoldingPhase

        public init(_ contents: PartitionVersions, phase: HoldingPhase) {
            self.contents = contents
            self.phase = phase
        }
    }

    public var round: UInt64
    public var copies: [Copy]
    /// The answer is to a question with `awaitsDisk`.
    public var isDurable = false
    /// False while the node may lack writes that it has acknowledged, and its claims do not say so yet.
    public var isIntact = true

    public init(round: UInt64, copies: [Copy]) {
        self.round = round
        self.copies = copies
    }

    init?(_ reader: inout ByteReader) {
        round = reader.varint()
        guard let isDurable = reader.flag(), let isIntact = reader.flag() else { return nil }
        self.isDurable = isDurable
        self.isIntact = isIntact
        let copies = reader.list(atMost: Slots.partitionCount) { reader -> Copy? in
            guard let contents = reader.partitionVersions(), let phase = HoldingPhase(rawValue: reader.byte()) else {
                return nil
            }
            return Copy(contents, phase: phase)
        }
        guard let copies else { return nil }
        self.copies = copies
    }

    func encode(to out: inout ByteBuffer) {
        out.append(varint: round)
        for flag in [isDurable, isIntact] { out.append(UInt8(flag ? 1 : 0)) }
        out.append(varint: copies.count)
        for copy in copies {
            out.append(copy.contents)
            out.append(copy.phase.rawValue)
        }
    }
}
