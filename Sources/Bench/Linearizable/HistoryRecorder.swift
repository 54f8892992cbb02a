/// Collects the calls of all clients, and tells them which object of each kind to use.
import Base
import Synchronization

struct ObjectID: Hashable, Sendable {
    let kind: ObjectKind
    let number: Int

    var name: String { "\(kind.rawValue):\(number)" }
}

final class HistoryRecorder: Sendable {
    struct Contents: Sendable {
        var calls: [ObjectID: [Call]] = [:]
        /// Replies that promise that the command had no effect, by error code.
        var refusals: [String: Int] = [:]
        /// Replies that no correct server sends, and how often.
        var unexpected: [String: Int] = [:]
        fileprivate var numbers: [ObjectKind: Int] = [:]
        fileprivate var unknownCounts: [ObjectID: Int] = [:]
        /// The version that each value of a register was seen with.
        fileprivate var versions: [Int64: Int64] = [:]
    }

    /// The search takes time exponential in an object's unknown calls, so clients move on to a new object early.
    private static let unknownCallsMax = 4
    private static let callsMax = 2000

    private let shared = Guarded(Contents())
    private let lastValue = Atomic<Int64>(0)

    var contents: Contents { shared.withLock { $0 } }

    func uniqueValue() -> Int64 { lastValue.add(1, ordering: .relaxed).newValue }

    func current(_ kind: ObjectKind) -> ObjectID {
        ObjectID(kind: kind, number: shared.withLock { $0.numbers[kind, default: 0] })
    }

    func record(_ call: Call, on object: ObjectID) {
        shared.withLock { contents in
            contents.calls[object, default: []].append(call)
            if call.outcome == .unknown, call.operation != .read { contents.unknownCounts[object, default: 0] += 1 }
            let isFull =
                contents.unknownCounts[object, default: 0] >= Self.unknownCallsMax
                || contents.calls[object, default: []].count >= Self.callsMax
            if isFull, contents.numbers[object.kind, default: 0] == object.number {
                contents.numbers[object.kind] = object.number + 1
            }
        }
    }

    func recordRefusal(_ code: String) { shared.withLock { $0.refusals[code, default: 0] += 1 } }

    func recordUnexpected(_ text: String) { shared.withLock { $0.unexpected[text, default: 0] += 1 } }

    /// A value is written once, so every node and every later owner must show it with the same version.
    func record(version: Int64, of value: Int64) {
        let known = shared.withLock { $0.versions.updateValue(version, forKey: value) }
        if let known, known != version { recordUnexpected("one write was seen with two versions") }
    }
}
