/// Decides whether the answers of a partition's holders make a quorum.
///
/// A quorum write is on `majority` confirmed holders. So a reader has met one of them if fewer than `majority` holders
/// are silent. A holder that has lost its disk is no longer among them, but it is not complete either until it has the
/// write again; hence the second condition, on complete holders.
import A2Base

public struct QuorumTally: Equatable, Sendable {
    private let copies: Int
    private let formerCopies: Int
    private var silent = 0
    private var complete = 0
    private var confirmed = 0

    /// `formerCopies`: the number on which a node that has missed a departure may still base its read quorums.
    public init(copies: Int, formerCopies: Int? = nil) {
        self.copies = copies
        self.formerCopies = formerCopies ?? copies
    }

    public var majority: Int { copies / 2 + 1 }

    /// The confirmed holders that have to acknowledge a write.
    public var writeQuorum: Int { max(copies, formerCopies) / 2 + 1 }

    /// Nil for a holder that has not answered, or whose answer has writes that the asking node still lacks.
    public mutating func add(_ phase: HoldingPhase?) {
        guard let phase else { return silent += 1 }
        if phase.isComplete { complete += 1 }
        if phase == .confirmed { confirmed += 1 }
    }

    /// A write runs only if enough holders have answered to acknowledge it.
    public func admits(writes: Bool) -> Bool {
        silent < majority && complete > copies - majority && (!writes || confirmed >= writeQuorum)
    }
}
