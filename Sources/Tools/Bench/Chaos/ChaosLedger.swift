/// The replies that the clients of `a2 bench chaos` have got, and the rules that the final data must satisfy.
import A2Base

/// The effect that the replies to an element's writes have promised.
enum ExpectedEffect: Sendable {
    case present
    case removed
    /// An error reply said that the write had no effect.
    case refused
    /// The reply was UNCERTAIN, or there was none. The element may be absent, or present once.
    case unknown
}

struct ChaosLedger: Sendable {
    struct Admission: Sendable {
        let start: MonotonicTime
        let end: MonotonicTime
    }

    var entries: [LedgerKey: [Int: ExpectedEffect]] = [:]
    /// The tokens that clients were granted from each budget that was created.
    var budgetGrants: [Int: Int] = [:]
    var admissions: [Admission] = []
    var quorumReads = 0
    /// By error code.
    var refusals: [String: Int] = [:]
    /// Violations that a client has seen at once, and how often.
    var violations: [String: Int] = [:]
    private var lastElement = 0

    static let budgetTokens = 30
    static let rateTokens = 12
    static let rateSeconds = 3

    mutating func newElement() -> Int {
        lastElement += 1
        return lastElement
    }

    /// The ways in which a key's data contradicts the replies to its writes.
    static func discrepancies(_ entries: [Int: ExpectedEffect], _ reading: KeyReading) -> [String] {
        guard let elements = reading.elements else {
            let least = entries.values.count { $0 == .present }
            let most = least + entries.values.count { $0 == .unknown }
            let count = reading.count ?? 0
            if count < least { return ["lost write: the count is \(count) after \(least) acknowledged increments"] }
            return count > most ? ["doubled write: the count is \(count) after at most \(most) increments"] : []
        }
        let counts = Dictionary(elements.map { ($0, 1) }, uniquingKeysWith: +)
        var found = Set(entries.keys).union(counts.keys).sorted().compactMap { element -> String? in
            switch (entries[element], counts[element] ?? 0) {
            case (nil, _): "foreign data: no client wrote \(element)"
            case (.present, 0): "lost write: \(element) was acknowledged"
            case (.removed, 1...): "lost removal: the removal of \(element) was acknowledged"
            case (.refused, 1...): "refused write: \(element) is present despite its error reply"
            case (_, 2...): "doubled write: \(element) is present more than once"
            default: nil
            }
        }
        if let count = reading.count, count != elements.count {
            found.append("torn transaction: \(count) increments, but \(elements.count) elements")
        }
        return found
    }

    /// The most calls that the rate limit has admitted within one window. A call was admitted at some time between its
    /// start and its end, so only calls that lie wholly within the window count.
    var mostAdmittedInWindow: Int {
        let sorted = admissions.sorted { $0.start < $1.start }
        let counts = sorted.indices.map { first in
            let end = sorted[first].start + Int64(Self.rateSeconds) * 1000
            return sorted[first...].prefix { $0.start < end }.count { $0.end < end }
        }
        return counts.max() ?? 0
    }
}

/// The state that the threads of a run share.
final class ChaosBoard: Sendable {
    let ledger = Guarded(ChaosLedger())
    /// The slots that have a member. Nil once the clients have to stop.
    let occupiedSlots = Guarded<Set<Int>?>([])
    /// The number of the budget to spend from.
    let budget = Guarded<Int?>(nil)
    /// Whether nodes run out of memory. Clients then expect OOM, and write values that are large enough to be spilled.
    let hasMemoryFaults: Bool

    init(hasMemoryFaults: Bool = false) { self.hasMemoryFaults = hasMemoryFaults }

    func noteViolation(_ text: String) { ledger.withLock { $0.violations[text, default: 0] += 1 } }
}
