/// One client of `a2 bench linearizable`: turns operations into commands, and replies into recorded calls.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient

final class CheckedClient {
    struct Setup: Sendable {
        let prefix: String
        /// A strong keyspace has A2.GET and A2.SET. Elsewhere the register uses GET, SET and a script.
        let hasVersions: Bool
        let recorder: HistoryRecorder
        var hasMemoryFaults = false
    }

    /// Longer than the server's own timeout, so that the server decides the outcome whenever it can.
    private static let timeoutMilliseconds = 20_000
    private static let errorsWithoutEffect: Set = ["NOQUORUM", "TRYAGAIN", "LOADING"]
    private static let swapScript = """
        if (redis.call('GET', KEYS[1]) or '0') ~= ARGV[1] then return 0 end
        if ARGV[2] == '0' then redis.call('DEL', KEYS[1]) else redis.call('SET', KEYS[1], ARGV[2]) end
        return 1
        """
    private static let transferScript = """
        local from, to = KEYS[ARGV[1] + 1], KEYS[ARGV[2] + 1]
        if tonumber(redis.call('GET', from) or 0) >= tonumber(ARGV[3]) then
          redis.call('DECRBY', from, ARGV[3])
          redis.call('INCRBY', to, ARGV[3])
        end
        return redis.call('MGET', unpack(KEYS))
        """

    private let number: Int
    private let target: LoadTarget
    private let setup: Setup
    private var random: SeededRandom
    private var connection: Connection?
    /// The register as this client last saw it.
    private var seen: (object: ObjectID, value: Int64, version: Int64)?
    /// A lock that this client holds, or may hold.
    private var held: (object: ObjectID, token: Int64)?
    /// The error of the last `makeRandomCall`. The simulation of whole nodes decides whether a fault explains it.
    private(set) var lastProblem: String?

    init(number: Int, target: LoadTarget, _ setup: Setup, seed: UInt64) {
        self.number = number
        self.target = target
        self.setup = setup
        random = SeededRandom(seed: seed &+ UInt64(number) << 32)
    }

    func makeRandomCall() {
        lastProblem = nil
        if let (object, token) = held, random.below(2) == 0 {
            switch setup.recorder.begin(on: object) {
            case .admitted: if callAndEnd(.compareAndSwap(from: token, to: 0), on: object) { held = nil }
            case .retired: held = nil
            case .busy: break
            }
            return
        }
        let object = setup.recorder.begin(ObjectKind.allCases[random.below(ObjectKind.allCases.count)])
        _ = callAndEnd(randomOperation(on: object), on: object)
    }

    private func callAndEnd(_ operation: Operation, on object: ObjectID) -> Bool {
        let isAnswered = call(operation, on: object)
        setup.recorder.end(on: object)
        // The pause keeps a client of a dead node from spinning.
        if !isAnswered { MachineFacts.pause(milliseconds: 50) }
        return isAnswered
    }

    private func randomOperation(on object: ObjectID) -> Operation {
        let roll = random.below(12)
        let value = setup.recorder.uniqueValue()
        switch object.kind {
        case .register:
            guard roll >= 4, let seen, seen.object == object else { return .read }
            return roll < 6 ? .write(value) : .compareAndSwap(from: seen.value, to: roll == 6 ? 0 : value)
        case .counter: return roll < 4 ? .read : .increment
        case .queue: return roll < 6 ? .pop : .push(value)
        case .lock: return held == nil ? .compareAndSwap(from: 0, to: value) : .read
        case .accounts:
            let from = random.below(ObjectKind.accountCount)
            let to = (from + 1 + random.below(ObjectKind.accountCount - 1)) % ObjectKind.accountCount
            return roll < 4 ? .read : .transfer(from: from, to: to, amount: Int64(roll - 3), allowsDebt: roll % 2 == 0)
        }
    }

    /// Returns whether the call got a regular reply.
    func call(_ operation: Operation, on object: ObjectID) -> Bool {
        if connection == nil { connection = try? Connection(target.endpoint, protocolVersion: .two) }
        lastProblem = "UNSENT no connection"
        guard let connection else { return false }
        let commands = commands(for: operation, on: object).map { $0.map { Array($0.utf8) } }
        let start = SystemClock.monotonicNanoseconds
        func record(_ operation: Operation, _ outcome: Call.Outcome) {
            setup.recorder.record(
                Call(client: number, operation: operation, startNanoseconds: start, outcome: outcome), on: object)
            if object.kind == .lock, case .compareAndSwap(0, let token) = operation {
                if case .replied([0], _) = outcome { return }
                held = (object, token)
            }
        }
        guard let replies = try? connection.pipeline(commands, timeoutMilliseconds: Self.timeoutMilliseconds) else {
            self.connection = nil
            lastProblem = "UNCERTAIN the connection is lost"
            record(operation, .unknown)
            if operation == .pop { record(.putBack, .unknown) }
            return false
        }
        let end = SystemClock.monotonicNanoseconds
        let reply = replies.first(where: \.isError) ?? replies.last ?? .null
        lastProblem = reply.errorText
        let code = reply.errorText.map { String($0.prefix { $0 != " " }) }
        // EXEC repeats the code for which it has discarded the transaction.
        if setup.hasMemoryFaults, reply.errorText?.split(separator: " ").contains("OOM") == true {
            setup.recorder.recordRefusal("OOM")
        } else if let code, Self.errorsWithoutEffect.contains(code) {
            setup.recorder.recordRefusal(code)
        } else if let values = code == "VERMISMATCH" ? [0] : values(in: reply, to: operation, on: object) {
            record(operation, .replied(values, atNanoseconds: end))
            return true
        } else {
            if code != "UNCERTAIN" { setup.recorder.recordUnexpected(reply.errorText ?? "\(object.kind): \(reply)") }
            record(operation, .unknown)
            // If the pop's reply reaches the node after it has answered UNCERTAIN, the node pushes the element back.
            if operation == .pop { record(.putBack, .unknown) }
        }
        return false
    }

    static func keys(of object: ObjectID, prefix: String) -> [String] {
        let key = prefix + object.name
        return object.kind == .accounts ? (0..<ObjectKind.accountCount).map { "\(key):\($0)" } : [key]
    }

    private func commands(for operation: Operation, on object: ObjectID) -> [[String]] {
        let keys = Self.keys(of: object, prefix: setup.prefix)
        let key = keys[0]
        let isVersioned = object.kind == .register && setup.hasVersions
        switch operation {
        case .read where isVersioned: return [["A2.GET", key]]
        case .read: return [object.kind == .queue ? ["LRANGE", key, "0", "-1"] : ["MGET"] + keys]
        case .write(let value): return [["SET", key, "\(value)"]]
        case .compareAndSwap(let old, let new) where isVersioned && (old != 0 || new != 0):
            let condition = ["IFVER", "\(seen?.version ?? 0)"]
            return [(new == 0 ? ["A2.DEL", key] : ["A2.SET", key, "\(new)"]) + condition]
        case .compareAndSwap(0, let new) where new != 0: return [["SET", key, "\(new)", "NX"]]
        case .compareAndSwap(let old, let new): return [["EVAL", Self.swapScript, "1", key, "\(old)", "\(new)"]]
        case .increment: return [["INCR", key]]
        case .push(let value): return [["MULTI"], ["RPUSH", key, "\(value)"], ["LRANGE", key, "0", "-1"], ["EXEC"]]
        case .pop: return [["BLPOP", key, "0.05"]]
        case .putBack: preconditionFailure("only the server puts an element back")
        case .transfer(let from, let to, let amount, allowsDebt: true):
            return [
                ["MULTI"], ["DECRBY", keys[from], "\(amount)"], ["INCRBY", keys[to], "\(amount)"], ["MGET"] + keys,
                ["EXEC"],
            ]
        case .transfer(let from, let to, let amount, allowsDebt: false):
            return [["EVAL", Self.transferScript, "\(keys.count)"] + keys + ["\(from)", "\(to)", "\(amount)"]]
        }
    }

    /// The reply as `ObjectState` would give it; nil if it has another shape.
    private func values(in reply: ReplyValue, to operation: Operation, on object: ObjectID) -> [Int64]? {
        guard !reply.isError else { return nil }
        let isVersioned = object.kind == .register && setup.hasVersions
        switch operation {
        case .read where object.kind == .register:
            guard let numbers = reply.isNull ? [0, 0] : Self.numbers(in: reply), numbers.count == (isVersioned ? 2 : 1)
            else { return nil }
            note(value: numbers[0], version: isVersioned ? numbers[1] : 0, of: object)
            return [numbers[0]]
        case .read, .transfer(_, _, _, allowsDebt: false): return Self.numbers(in: reply)
        case .transfer, .push: return reply.elements?.last.flatMap(Self.numbers)
        case .write: return []
        case .compareAndSwap(_, let new) where isVersioned && new != 0:
            guard let version = reply.integer, version > (seen?.version ?? 0) else { return nil }
            note(value: new, version: version, of: object)
            return [1]
        case .compareAndSwap: return reply.isNull ? [0] : reply.text == "OK" ? [1] : reply.integer.map { [$0] }
        case .increment: return reply.integer.map { [$0] }
        case .pop: return reply.isNull ? [] : reply.elements?.last?.integer.map { [$0] }
        case .putBack: return nil
        }
    }

    private func note(value: Int64, version: Int64, of object: ObjectID) {
        seen = (object, value, version)
        if value != 0 { setup.recorder.record(version: version, of: value) }
    }

    /// An array of numbers, with zero for a missing key.
    private static func numbers(in reply: ReplyValue) -> [Int64]? {
        let numbers = reply.elements?.compactMap { $0.isNull ? 0 : $0.integer }
        return numbers?.count == reply.elements?.count ? numbers : nil
    }
}
