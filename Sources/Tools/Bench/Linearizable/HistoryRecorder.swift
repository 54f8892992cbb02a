/// Collects the calls of all clients, and chooses which object of each kind they use.
///
/// The search for an order takes time exponential in the calls that are open at once, and a call with an unknown outcome
/// stays open for ever. So an object may have only a few open calls, and further clients get another object.
import A2Base
import A2Linearizability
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
        fileprivate var objectCounts: [ObjectKind: Int] = [:]
        /// The objects that still get calls, the oldest first.
        fileprivate var live: [(object: ObjectID, running: Int, unknown: Int)] = []
        /// The version that each value of a register was seen with.
        fileprivate var versions: [Int64: Int64] = [:]
    }

    enum Admission { case admitted, busy, retired }

    static let openCallsMax = 6
    /// An object with this many calls of unknown outcome gets no further calls.
    private static let unknownCallsMax = 3
    private static let callsMax = 1000

    private let shared = Guarded(Contents())
    private let lastValue = Atomic<Int64>(0)

    var contents: Contents { shared.withLock { $0 } }

    func uniqueValue() -> Int64 { lastValue.add(1, ordering: .relaxed).newValue }

    /// Chooses an object of this kind that has room for another open call, or a new one. The call is open until `end`.
    func begin(_ kind: ObjectKind) -> ObjectID {
        shared.withLock { contents in
            let free = contents.live.firstIndex {
                $0.object.kind == kind && $0.running + $0.unknown < Self.openCallsMax
            }
            if let free {
                contents.live[free].running += 1
                return contents.live[free].object
            }
            let object = ObjectID(kind: kind, number: contents.objectCounts[kind, default: 0])
            contents.objectCounts[kind] = object.number + 1
            contents.live.append((object, 1, 0))
            return object
        }
    }

    func begin(on object: ObjectID) -> Admission {
        shared.withLock { contents in
            guard let index = contents.live.firstIndex(where: { $0.object == object }) else { return .retired }
            guard contents.live[index].running + contents.live[index].unknown < Self.openCallsMax else { return .busy }
            contents.live[index].running += 1
            return .admitted
        }
    }

    func end(on object: ObjectID) {
        shared.withLock { contents in
            if let index = contents.live.firstIndex(where: { $0.object == object }) {
                contents.live[index].running -= 1
            }
        }
    }

    func record(_ call: Call, on object: ObjectID) {
        shared.withLock { contents in
            contents.calls[object, default: []].append(call)
            guard let index = contents.live.firstIndex(where: { $0.object == object }) else { return }
            if call.outcome == .unknown, call.operation != .read { contents.live[index].unknown += 1 }
            if contents.live[index].unknown >= Self.unknownCallsMax
                || contents.calls[object, default: []].count >= Self.callsMax
            {
                contents.live.remove(at: index)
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
