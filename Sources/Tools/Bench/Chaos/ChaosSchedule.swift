/// Injects the faults of `a2 bench chaos` in rounds: one or two faults begin together, last a few seconds and end, and
/// the cluster has to recover. A join or a leave continues through the following rounds.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESPClient
import A2ToolSupport

final class ChaosSchedule {
    struct Event {
        let fault: ChaosFault
        let nodeIDs: [Int]
        let detail: String
        let startMilliseconds: Int64

        var line: String {
            padded("\(startMilliseconds / 1000).\(startMilliseconds / 100 % 10) s", 10) + "  \(fault), node "
                + nodeIDs.map { "\($0)" }.joined(separator: ",") + (detail.isEmpty ? "" : ", " + detail) + "\n"
        }
    }

    private typealias Member = ChaosCluster.Member

    private let cluster: ChaosCluster
    private var faults: [ChaosFault]
    private let show: (String) -> Void
    private let start = SystemClock.monotonicTime
    private var random: SeededRandom
    /// Every fault occurs once before any occurs again.
    private var deck: [ChaosFault] = []
    private(set) var events: [Event] = []

    /// A node rejects writes once clocks differ by a minute, and then needs an operator.
    private static let clockStepMillisecondsMax = 10_000

    private static let hangMilliseconds: Int64 = 8000

    private static let roundsAfterLossMin = 3

    init(_ cluster: ChaosCluster, faults: [ChaosFault], seed: UInt64, show: @escaping (String) -> Void) {
        self.cluster = cluster
        self.faults = faults.filter { $0 != .lose }
        self.show = show
        random = SeededRandom(seed: seed)
    }

    var elapsedMilliseconds: Int64 { SystemClock.monotonicTime - start }

    var hasUsedEveryFault: Bool { faults.allSatisfy { fault in events.contains { $0.fault == fault } } }

    /// Stops a redundant member for good, and runs further rounds. These have no joins or leaves, because no node can
    /// leave while a member is away.
    func loseMember() throws(ToolFailure) {
        try cluster.finishChange()
        try cluster.waitUntilPlaced()
        guard let member = cluster.members.filter(cluster.isRedundant).randomElement(using: &random) else {
            return show("no member is lost, because none has its data and votes on enough other nodes\n")
        }
        note(.lose, [member])
        try cluster.lose(member)
        faults.removeAll { $0 == .join || $0 == .leave }
        deck = []
        for _ in 0..<Self.roundsAfterLossMin { try runRound() }
    }

    func runRound() throws(ToolFailure) {
        try cluster.pause(milliseconds: 500 + random.below(1500))
        if faults.isEmpty { return }
        var chosen: Set<ChaosFault> = []
        for _ in 0...random.below(2) {
            let fault = draw()
            if fault == .join || fault == .leave { try changeMembership(fault) } else { chosen.insert(fault) }
        }
        // A node that is killed or paused takes no commands, so those faults begin last and end first.
        let order: [ChaosFault] = [.disk, .memory, .clock, .deaf, .slow, .cut, .hang, .pause, .kill]
        let round = order.filter(chosen.contains).map { (fault: $0, victims: victims(of: $0)) }
        for member in round.filter({ $0.fault == .kill }).flatMap(\.victims) { try cluster.checkCounters(of: member) }
        for (fault, victims) in round { try begin(fault, victims) }
        if round.count == 1, case let (fault, victims) = round[0], [.kill, .pause, .cut, .hang, .deaf].contains(fault),
            victims.count == 1,
            cluster.isRedundant(victims[0]), random.below(2) == 0
        {
            try cluster.checkAvailability(without: victims[0])
        }
        // Some last longer than the failure detector needs to declare a node dead.
        try cluster.pause(milliseconds: 1000 + random.below(random.below(4) == 0 ? 11_000 : 4000))
        for (fault, victims) in round.reversed() { try end(fault, victims) }
        try cluster.waitUntilReady()
        try cluster.checkAvailability()
        try cluster.advanceChange()
    }

    private func draw() -> ChaosFault {
        if deck.isEmpty { deck = faults.shuffled(using: &random) }
        return deck.removeLast()
    }

    private func note(_ fault: ChaosFault, _ members: [Member], _ detail: String = "") {
        let event = Event(
            fault: fault, nodeIDs: members.map(\.id), detail: detail, startMilliseconds: elapsedMilliseconds)
        events.append(event)
        show(event.line)
    }

    /// Begins a join or a leave. A join needs a vacant slot and a leave a dispensable node, so the opposite change may
    /// have to come first.
    private func changeMembership(_ fault: ChaosFault) throws(ToolFailure) {
        try cluster.finishChange()
        let isPossible = fault == .join ? !cluster.vacantSlots.isEmpty : !cluster.dispensableMembers.isEmpty
        for step in isPossible ? [fault] : [fault == .join ? .leave : .join, fault] {
            try cluster.finishChange()
            if step == .join, let slot = cluster.vacantSlots.randomElement(using: &random) {
                note(.join, [try cluster.join(slot)], "region \(slot.region + 1)")
            } else if step == .leave, let member = cluster.dispensableMembers.randomElement(using: &random) {
                note(.leave, [member])
                try cluster.leave(member)
            }
        }
    }

    /// One node, its region, or for a kill sometimes all nodes. Memory runs out on all nodes with a tier.
    private func victims(of fault: ChaosFault) -> [Member] {
        let members = cluster.members
        if fault == .memory { return members.filter(\.hasTier) }
        let roll = random.below(12)
        let one = members[random.below(members.count)]
        let region = cluster.members(inRegion: cluster.slots[one.slot].region)
        let isRegional = roll < 4 && region.count < members.count && fault != .disk && fault != .hang
        return fault == .kill && roll == 0 ? members : isRegional ? region : [one]
    }

    private func begin(_ fault: ChaosFault, _ victims: [Member]) throws(ToolFailure) {
        switch fault {
        case .kill, .pause:
            note(fault, victims)
            for member in victims {
                if fault == .kill { cluster.processes.kill(member.id) } else { cluster.processes.pause(member.id) }
            }
        case .cut:
            note(fault, victims)
            try setLinks(of: victims, ["BLOCK"])
        case .deaf:
            note(fault, victims)
            for member in victims { try cluster.ask(member, [["A2.DEBUG", "PEERPORT", "CLOSED"]]) }
            for state in ["BLOCK", "UP"] { try setLinks(of: victims, [state]) }
        case .hang:
            note(fault, victims)
            // The reply itself may wait for the disk, and so may a command that would end the fault.
            _ = cluster.session(victims[0]).run("A2.DEBUG", "HANG", "\(Self.hangMilliseconds)")
        case .slow:
            let milliseconds = 50 + random.below(950)
            note(fault, victims, "\(milliseconds) ms each way")
            try setLinks(of: victims, ["DELAY", "\(milliseconds)"])
        case .clock:
            let milliseconds = random.below(2 * Self.clockStepMillisecondsMax + 1) - Self.clockStepMillisecondsMax
            note(fault, victims, "by \(milliseconds) ms")
            for member in victims { try cluster.ask(member, [["A2.DEBUG", "CLOCK", "\(milliseconds)"]]) }
        case .disk: note(fault, victims, try fillDisk(of: victims[0]) ? "" : "which has not run out of room")
        case .memory: note(fault, victims, "\(try exhaustMemory(of: victims)) values in their tiers")
        case .join, .leave, .lose: preconditionFailure("a change of membership is not ended")
        }
    }

    private func end(_ fault: ChaosFault, _ victims: [Member]) throws(ToolFailure) {
        switch fault {
        case .kill: for member in victims { try cluster.start(member) }
        case .pause: for member in victims { cluster.processes.resume(member.id) }
        case .deaf: for member in victims { try cluster.ask(member, [["A2.DEBUG", "PEERPORT", "OPEN"]]) }
        case .hang:
            let start = events.last { $0.fault == .hang }?.startMilliseconds ?? 0
            try cluster.pause(milliseconds: Int(start + Self.hangMilliseconds - elapsedMilliseconds))
        case .cut, .slow: try setLinks(of: victims, ["UP"])
        case .clock: for member in victims { try cluster.ask(member, [["A2.DEBUG", "CLOCK", "0"]]) }
        case .disk: for member in victims { try cluster.ask(member, [["A2.DEBUG", "DISK", "FREE"]]) }
        case .memory: try setMemory(of: victims, ChaosCluster.tierNodeMemory)
        case .join, .leave, .lose: preconditionFailure("a change of membership is not ended")
        }
    }

    /// Simulates a full disk, and writes until the node has used up its preallocated log segments, since it notices
    /// only then. Returns whether it has noticed.
    private func fillDisk(of member: Member) throws(ToolFailure) -> Bool {
        try cluster.ask(member, [["A2.DEBUG", "DISK", "FULL"]])
        let session = cluster.session(member)
        let ballast = String(repeating: "x", count: 50_000)
        for _ in 0..<60 {
            if session.run("A2.READY").problem?.hasPrefix("MISCONF") == true { return true }
            // Every node holds the partition of this tag.
            if session.run("SET", "{a2}ballast", ballast).problem?.hasPrefix("MISCONF") == true { return true }
        }
        return false
    }

    /// Lowers the victims' memory limit, and returns the number of values in their tiers half a second later.
    private func exhaustMemory(of victims: [Member]) throws(ToolFailure) -> Int64 {
        try setMemory(of: victims, "64kb")
        try cluster.pause(milliseconds: 500)
        var count: Int64 = 0
        for member in victims { count += try cluster.readInfo(of: member).integer("a2_tier_keys") ?? 0 }
        return count
    }

    private func setMemory(of victims: [Member], _ limit: String) throws(ToolFailure) {
        for member in victims { try cluster.ask(member, [["CONFIG", "SET", "maxmemory", limit]]) }
    }

    private func setLinks(of victims: [Member], _ state: [String]) throws(ToolFailure) {
        for member in cluster.members {
            for other in cluster.members where victims.contains(other) != victims.contains(member) {
                try cluster.wait { () throws(ToolFailure) in
                    let outcome = cluster.session(member).run([["A2.LINK", "\(other.id)"] + state])
                    // The member may not know a joining node yet, or may have forgotten a leaving one.
                    if case .refused = outcome, outcome.problem == "ERR no such peer" { return nil }
                    return outcome.problem.map { "node \(member.id) fails A2.LINK: \($0)" }
                }
            }
        }
    }
}
