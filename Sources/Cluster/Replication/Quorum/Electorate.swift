/// The claims on one partition in a region, and the rules by which their members form a quorum.
///
/// A read sees every quorum write that was acknowledged before it began, for three reasons:
///
/// - The write is on `majority` voters. The reader leaves fewer than `majority` seats silent, so it has the answer of
///   one of them, provided that it knows their seats.
/// - The reader knows every voter's seat. A copy earns its vote by a read that reports its claim to all but at most
///   `copies - majority` present seats. The reader hears more voters than that, and each answer follows its sender's
///   member table, so one of them passes the claim on.
/// - No seat disappears with a write. A seat that may have lost writes counts as silent, until it has earned its vote
///   again or its writes are on the other voters; see `ClaimKeeper`.
///
/// Placement.md has the schedule that breaks without each rule.
import A2Base
import A2PeerWire

struct Electorate: Equatable {
    /// A claim that is not released.
    struct Seat: Equatable {
        let node: UInt8
        let replica: Replica
        let incarnation: UInt128
        let claim: Claim
        let isPresent: Bool

        /// A departed replica's claims have ended.
        var state: Claim.State { isPresent ? claim.state : .ended }
        var awaitsRelease: Bool { state == .ended || state == .resigned }
    }

    struct Tally {
        var voterCount = 0
        var silentCount = 0
    }

    let seats: [Seat]
    let copies: Int
    /// The present members of the region, with this node.
    let members: [Replica]
    let faults: ReplicatorFaults

    var majority: Int { copies / 2 + 1 }

    var voters: [Seat] {
        seats.filter { $0.state == .voting || $0.isPresent && faults.contains(.countsEndedVotes) }
    }

    /// Counts the voters that have answered, and the silent seats. `phase` gives a member's holding phase from its
    /// answer; it is nil for a member that has not answered, or whose answer is not intact or has writes that this node
    /// still lacks.
    func tally(_ phase: (Replica) -> HoldingPhase?) -> Tally {
        var tally = Tally()
        for seat in seats {
            if seat.state == .ended, faults.contains(.ignoresEndedClaims) { continue }
            // An ended or reopened seat may have lost a write that it acknowledged, so even its answer proves nothing.
            guard seat.state != .ended, seat.state != .reopened, let phase = phase(seat.replica) else {
                tally.silentCount += 1
                continue
            }
            if seat.state == .voting, phase.hasData { tally.voterCount += 1 }
        }
        return tally
    }

    /// Whether a command may run: the silent seats must be too few to hide a write, and enough voters must have
    /// answered that one of them knows of every new seat. A write also needs enough voters to acknowledge it.
    func admits(_ tally: Tally, writes: Bool) -> Bool {
        tally.silentCount < majority && tally.voterCount > copies - majority
            && (!writes || tally.voterCount >= majority)
    }

    /// Whether a new copy may vote. The unheard members do not know of its claim, so they must be too few to read by
    /// themselves. With two copies a single voter can read, so every present seat has to be heard.
    func mayAddVoter(isHeard: (Replica) -> Bool) -> Bool {
        seats.count { $0.isPresent && !isHeard($0.replica) } <= copies - majority
            || faults.contains(.votesBesideLoneReader)
    }

    /// Whether a quorum is still possible. False if waiting is useless, because even the best answers of the reachable
    /// members make none.
    func mayAdmit(writes: Bool, isReachable: (Replica) -> Bool) -> Bool {
        if members.allSatisfy(isReachable) { return true }
        var best = tally { isReachable($0) ? .confirmed : nil }
        if admits(best, writes: false), mayAddVoter(isHeard: isReachable) {
            best.voterCount = seats.count { $0.isPresent && isReachable($0.replica) }
        }
        return admits(best, writes: writes)
    }
}
