/// The calls that clients made on one object, and the sequential specification that they are checked against.

public enum ObjectKind: String, CaseIterable, Sendable {
    case register, counter, queue, lock, accounts

    public static let accountCount = 3
}

/// Values are unique positive numbers, so a reply identifies the write that it saw. Zero means absent.
public enum Operation: Hashable, Sendable {
    /// Returns the whole state.
    case read
    case write(Int64)
    /// Returns 1 or 0. Taking a lock swaps it from zero, and releasing it swaps it to zero.
    case compareAndSwap(from: Int64, to: Int64)
    /// Returns the new value.
    case increment
    /// Returns the whole queue. If it returned only the length, the order of pushes would stay undetermined until their
    /// pops.
    case push(Int64)
    /// Returns the element, or nothing after the timeout.
    case pop
    /// The server puts back an element that it popped for a client that has disconnected, or has got UNCERTAIN.
    case putBack
    /// Returns all balances. Without `allowsDebt`, does nothing if the balance would become negative.
    case transfer(from: Int, to: Int, amount: Int64, allowsDebt: Bool)
}

public struct Call: Sendable {
    public enum Outcome: Equatable, Sendable {
        case replied([Int64], atNanoseconds: Int64)
        /// UNCERTAIN or a broken connection: the call may take effect at any later time, or never.
        case unknown
    }

    /// The client that made the call. The calls of one client do not overlap, unless their outcome is unknown.
    public let client: Int
    public let operation: Operation
    public let startNanoseconds: Int64
    public let outcome: Outcome

    public init(client: Int, operation: Operation, startNanoseconds: Int64, outcome: Outcome) {
        self.client = client
        self.operation = operation
        self.startNanoseconds = startNanoseconds
        self.outcome = outcome
    }

    public var endNanoseconds: Int64 { if case .replied(_, let time) = outcome { time } else { .max } }
    public var reply: [Int64]? { if case .replied(let values, _) = outcome { values } else { nil } }

    /// The call's reply shows that it has changed nothing.
    var isObservation: Bool {
        switch operation {
        case .read: reply != nil
        case .compareAndSwap: reply == [0]
        case .pop: reply == []
        default: false
        }
    }
}

struct ObjectState: Hashable, Sendable {
    private(set) var values: [Int64]
    /// Queue elements that were popped for clients that got no reply.
    private var undelivered: [Int64] = []

    init(_ kind: ObjectKind) {
        switch kind {
        case .register, .counter, .lock: values = [0]
        case .queue: values = []
        case .accounts: values = Array(repeating: 0, count: ObjectKind.accountCount)
        }
    }

    /// The states that can follow the call, given its reply. A call with an unknown outcome counts only if it changes
    /// the state, since it can also be left out.
    func successors(after call: Call) -> [ObjectState] {
        if call.operation == .putBack {
            return undelivered.indices.map { index in
                var next = self
                next.values.insert(next.undelivered.remove(at: index), at: 0)
                return next
            }
        }
        var next = self
        let reply = next.apply(call.operation)
        if let seen = call.reply { return seen == reply ? [next] : [] }
        if call.operation == .pop { next.undelivered = (undelivered + reply).sorted() }
        return next == self ? [] : [next]
    }

    mutating func apply(_ operation: Operation) -> [Int64] {
        switch operation {
        case .read: return values
        case .write(let value):
            values = [value]
            return []
        case .compareAndSwap(let old, let new):
            guard values == [old] else { return [0] }
            values = [new]
            return [1]
        case .increment:
            values[0] += 1
            return values
        case .push(let value):
            values.append(value)
            return values
        case .pop: return values.isEmpty ? [] : [values.removeFirst()]
        case .putBack: preconditionFailure("putBack has several successors")
        case .transfer(let from, let to, let amount, let allowsDebt):
            guard allowsDebt || values[from] >= amount else { return values }
            values[from] -= amount
            values[to] += amount
            return values
        }
    }
}

extension Operation: CustomStringConvertible {
    public var description: String {
        switch self {
        case .read: "read"
        case .write(let value): "write \(value)"
        case .compareAndSwap(let old, let new): "swap \(old) for \(new)"
        case .increment: "increment"
        case .push(let value): "push \(value)"
        case .pop: "pop"
        case .putBack: "put back"
        case .transfer(let from, let to, let amount, let allowsDebt):
            "transfer \(amount) from \(from) to \(to)" + (allowsDebt ? "" : " if covered")
        }
    }
}
