/// The claims on one partition in a region, and the rules by which their members form a quorum.
///
/// A quorum write is on `majority` voters. So a reader has met one of them if fewer than `majority` claims are silent. It
/// knows all claims because it hears more than a minority of voters, one of which has heard of each new voter.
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

    /// `phase` is nil for a member that has not answered, or whose answer has writes that this node still lacks.
    func tally(_ phase: (Replica) -> HoldingPhase?) -> Tally {
        var tally = Tally()
        for seat in seats {
            if seat.state == .ended, faults.contains(.ignoresEndedClaims) { continue }
            guard seat.state != .ended, seat.state != .reopened, let phase = phase(seat.replica) else {
                tally.silentCount += 1
                continue
            }
            if seat.state == .voting, phase.hasData { tally.voterCount += 1 }
        }
        return tally
    }

    /// A write runs only if enough voters have answered to acknowledge it.
    func admits(_ tally: Tally, writes: Bool) -> Bool {
        tally.silentCount < majority && tally.voterCount > copies - majority
            && (!writes || tally.voterCount >= majority)
    }

    /// Whether the members that are not heard are too few to read by themselves. One of two copies is not.
    func mayAddVoter(isHeard: (Replica) -> Bool) -> Bool {
        seats.count { $0.isPresent && !isHeard($0.replica) } <= copies - majority
            || faults.contains(.votesBesideLoneReader)
    }

    /// False if waiting is useless, because even the best answers of the reachable members make no quorum.
    func mayAdmit(writes: Bool, isReachable: (Replica) -> Bool) -> Bool {
        if members.allSatisfy(isReachable) { return true }
        var best = tally { isReachable($0) ? .confirmed : nil }
        if admits(best, writes: false), mayAddVoter(isHeard: isReachable) {
            best.voterCount = seats.count { $0.isPresent && isReachable($0.replica) }
        }
        return admits(best, writes: writes)
    }
}
