/// The clients of one node in `a2 bench chaos`, except those of the strong keyspace. Each role needs a thread of its own,
/// because a call that waits for a quorum or for tokens must not hold up the others.
import A2Base
import A2OS
import A2RESP
import A2RESPClient

final class ChaosClient {
    enum Role: CaseIterable, Sendable {
        case ordinary, quorum, quota, administrator

        /// This workload's part of --rate. The strong keyspace has the rest.
        var percent: Int {
            switch self {
            case .ordinary: 70
            case .quorum: 5
            case .quota: 9
            case .administrator: 1
            }
        }
    }

    /// A call that this client has made. The simulation of whole nodes decides from it whether a fault explains an
    /// error, or a later loss.
    struct Call {
        let commands: [[String]]
        /// Nil after a regular reply.
        let problem: String?
        var changed: (key: LedgerKey, element: Int)?
    }

    static let rateKey = LedgerKey.prefix + "rate"
    /// Even budgets have the tag {a2}, whose partition all nodes hold. Odd ones are shared only by their holders.
    static func budgetKey(_ number: Int) -> String {
        LedgerKey.prefix + (number % 2 == 0 ? "{a2}" : "") + "budget:\(number)"
    }
    private static let removableMax = 64

    private let role: Role
    private let board: ChaosBoard
    private let session: ChaosSession
    /// Sessions to the other nodes of the region, each with its `ChaosSlot` number.
    private let neighbours: [(slot: Int, session: ChaosSession)]
    private var random: SeededRandom
    /// Acknowledged elements of this client. No other client removes them.
    private var removable: [(key: LedgerKey, element: Int)] = []
    /// Nil if `makeRandomCall` has found nothing to do.
    private(set) var lastCall: Call?

    init(_ role: Role, slot: ChaosSlot, region: [ChaosSlot], _ board: ChaosBoard, seed: UInt64) {
        self.role = role
        self.board = board
        let setup = role == .quorum ? [["A2.CONSISTENCY", "QUORUM"]] : []
        session = ChaosSession(role == .administrator ? slot.administrator : slot.application, setup: setup)
        neighbours = region.filter { $0.index != slot.index }.map {
            ($0.index, ChaosSession($0.application, setup: setup))
        }
        random = SeededRandom(seed: seed)
    }

    func makeRandomCall() {
        lastCall = nil
        let roll = random.below(100)
        switch role {
        case .ordinary where roll < 1: exceedRights()
        case .ordinary where roll < 15: contend()
        case .ordinary where roll < 27, .administrator where roll < 50: removeElement()
        case .ordinary: add(WriteKind.ordinary[random.below(WriteKind.ordinary.count)])
        case .administrator: add(.user)
        case .quorum: if let (key, element) = add(.quorum) { readWithQuorum(key, element) }
        case .quota: if roll < 50 { takeFromRate() } else { takeFromBudget() }
        }
    }

    /// Runs the commands. Counts a refusal that a fault explains, and reports any other refusal as a violation unless
    /// its code is in `allowed`.
    private func run(_ commands: [[String]], on other: ChaosSession? = nil, allowing allowed: Set<String> = [])
        -> ChaosSession.Outcome
    {
        let outcome = (other ?? session).run(commands)
        lastCall = Call(commands: commands, problem: outcome.problem)
        guard case .refused(let code, let text) = outcome, !allowed.contains(code) else { return outcome }
        guard ChaosSession.faultCodes.contains(code) || code == "OOM" && board.hasMemoryFaults else {
            board.noteViolation("unexpected reply to \(commands[0][0]): \(text)")
            return .unknown(text: text)
        }
        board.ledger.withLock { $0.refusals[code, default: 0] += 1 }
        return outcome
    }

    private func expect(_ expectation: ExpectedEffect, _ key: LedgerKey, _ element: Int) {
        board.ledger.withLock { $0.entries[key, default: [:]][element] = expectation }
        lastCall?.changed = (key, element)
    }

    /// Writes a new element of this kind, and records the outcome in the ledger. Returns the element if its write was
    /// acknowledged.
    @discardableResult
    func add(_ kind: WriteKind) -> (key: LedgerKey, element: Int)? {
        let element = board.ledger.withLock { $0.newElement() }
        let key = LedgerKey(kind, element: element)
        switch run(key.addition(of: element, pads: board.hasMemoryFaults)) {
        case .unsent: break
        case .refused: expect(.refused, key, element)
        case .unknown: expect(.unknown, key, element)
        case .replied:
            expect(.present, key, element)
            if key.removal(of: element, pads: false) != nil {
                removable = removable.suffix(Self.removableMax) + [(key, element)]
            }
            return (key, element)
        }
        return nil
    }

    private func removeElement() {
        guard !removable.isEmpty else { return }
        let (key, element) = removable.remove(at: random.below(removable.count))
        guard let removal = key.removal(of: element, pads: board.hasMemoryFaults) else { return }
        switch run([removal]) {
        // A new home may not have the element yet. Then the removal has not observed it, and it stays.
        case .replied(let replies): if replies.last?.integer != 0 { expect(.removed, key, element) }
        case .unknown: expect(.unknown, key, element)
        case .refused, .unsent: break
        }
    }

    /// Conflicts of every kind on a few keys. Their result depends on timing, so the holders only have to agree on it.
    private func contend() {
        let key = "\(LedgerKey.prefix){contested:\(random.below(4))}"
        let other = "\(random.below(5))"
        let milliseconds = "\(1 + random.below(4000))"
        let commands = [
            ["SET", key, other], ["SET", key, other, "PX", milliseconds], ["INCR", key], ["APPEND", key, other],
            ["DEL", key], ["DEL", key], ["PEXPIRE", key, milliseconds], ["PERSIST", key], ["SADD", key, other],
            ["SPOP", key], ["HSET", key, other, other], ["HPEXPIRE", key, milliseconds, "FIELDS", "1", other],
            ["RPUSH", key, other], ["LPOP", key], ["ZADD", key, other, other], ["ZPOPMIN", key],
            ["XADD", key, "MAXLEN", "5", "*", other, other], ["RENAME", key, key + other], ["COPY", key + other, key],
        ]
        _ = run([commands[random.below(commands.count)]], allowing: ["WRONGTYPE", "ERR"])
    }

    private func exceedRights() {
        if run([["GET", "forbidden"]], allowing: ["NOPERM"]).lastReply != nil {
            board.noteViolation("missing access check: a user has read a key outside its patterns")
        }
    }

    private func readWithQuorum(_ key: LedgerKey, _ element: Int) {
        let occupied = board.occupiedSlots.withLock { $0 } ?? []
        let other = neighbours.filter { occupied.contains($0.slot) }.randomElement(using: &random)?.session
        guard let reply = run([["SISMEMBER", key.name, "\(element)"]], on: other).lastReply else { return }
        board.ledger.withLock { $0.quorumReads += 1 }
        guard reply.integer != 1 else { return }
        let place =
            "\(key.name) through \((other ?? session).endpoint), at \(SystemClock.wallMilliseconds) ms in Unix time"
        board.noteViolation("stale read: a quorum read has missed \(element) in \(place)")
    }

    private func takeFromRate() {
        let start = SystemClock.monotonicTime
        let command = ["QUOTAINCR", Self.rateKey, "\(ChaosLedger.rateTokens)", "\(ChaosLedger.rateSeconds)"]
        guard (run([command]).lastReply?.integer ?? -1) >= 0 else { return }
        let admission = ChaosLedger.Admission(
            start: start, end: SystemClock.monotonicTime + 1)
        board.ledger.withLock { $0.admissions.append(admission) }
    }

    private func takeFromBudget() {
        guard let number = board.budget.withLock({ $0 }) else { return }
        // ERR: the budget has not reached this node yet.
        let reply = run([["QUOTATAKE", "1", Self.budgetKey(number)]], allowing: ["ERR"]).lastReply
        if reply?.elements?.first?.integer == 0 { board.ledger.withLock { $0.budgetGrants[number, default: 0] += 1 } }
    }
}
