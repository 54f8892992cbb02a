/// A runner whose state is a few registers. It exercises the protocol at a fraction of the real runner's cost.
///
/// Each entry names the digest of the history on which it was made. A snapshot has one chunk per register, so like a
/// real one it contains later changes than its head.
import A2Base
import A2Consensus

/// A list of numbers is the encoding of everything here.
enum ToyCoding {
    static func encode(_ numbers: [UInt64]) -> [UInt8] {
        var out = ByteBuffer(capacity: 64)
        for number in numbers { out.append(varint: number) }
        return out.array
    }

    static func decode(_ bytes: [UInt8]) -> [UInt64] {
        bytes.withView { view in
            var reader = ByteReader(view)
            var numbers: [UInt64] = []
            while !reader.isAtEnd { numbers.append(reader.varint()) }
            return numbers
        }
    }
}

struct ToyState: Equatable {
    var entryCount: UInt64 = 0
    var digest: UInt64 = 0
    var values: [UInt64] = [0, 0, 0]
    /// The entry that last changed each register, which makes replay over a snapshot idempotent.
    var versions: [UInt64] = [0, 0, 0]

    /// An entry is the previous digest, a register and an increment. Returns whether it was made on this history.
    mutating func apply(_ payload: [UInt8]) -> Bool {
        let fields = ToyCoding.decode(payload)
        let fits = fields[0] == digest
        let register = Int(fields[1])
        entryCount += 1
        digest = (digest ^ fields[2]) &* 0x9E37_79B9_7F4A_7C15 &+ 1
        if versions[register] < entryCount {
            values[register] = values[register] &+ fields[2]
            versions[register] = entryCount
        }
        return fits
    }

    /// The state that a reply reveals.
    var summary: [UInt64] { [entryCount, digest] + values }
}

struct ToyRequest {
    enum Kind: UInt64 { case write, read, localRead, reply, notice }

    let kind: Kind
    let keyspace: KeyspaceID
    let number: UInt64
    var summary: [UInt64] = []

    var bytes: [UInt8] { ToyCoding.encode([kind.rawValue, keyspace.rawValue, number] + summary) }

    init(_ kind: Kind, _ keyspace: KeyspaceID, number: UInt64, summary: [UInt64] = []) {
        self.kind = kind
        self.keyspace = keyspace
        self.number = number
        self.summary = summary
    }

    init(_ bytes: [UInt8]) {
        let fields = ToyCoding.decode(bytes)
        self.init(
            Kind(rawValue: fields[0]) ?? .notice, KeyspaceID(rawValue: fields[1]), number: fields[2],
            summary: Array(fields[3...]))
    }
}

final class ToyRunner {
    private let keyspace: KeyspaceID
    private unowned let machine: VotingMachine
    private unowned let world: VotingWorld
    private(set) var state = ToyState()
    private(set) var allowsReads = false
    private(set) var ballot: Ballot?
    private var isPaused = false
    private var waiting: [(request: ToyRequest, node: UInt8)] = []
    /// The next register of a snapshot walk.
    private var walk: Int?

    init(_ keyspace: KeyspaceID, _ machine: VotingMachine, _ world: VotingWorld) {
        self.keyspace = keyspace
        self.machine = machine
        self.world = world
    }

    private func report(_ report: RunnerReport) { machine.post(.runner(keyspace, report)) }

    func obey(_ order: RunnerOrder) {
        switch order {
        case .reset, .close:
            state = ToyState()
            allowsReads = false
            walk = nil
        case .load(let chunk):
            let fields = ToyCoding.decode(chunk)
            if fields.count == 2 {
                state.entryCount = fields[0]
                state.digest = fields[1]
            } else {
                state.values[Int(fields[0])] = fields[1]
                state.versions[Int(fields[0])] = fields[2]
            }
            report(.loaded)
        case .finishLoading, .noteFullVoter: break
        case .apply(let payloads, let index):
            if ballot != nil { world.fail("node \(machine.node) applies entries while it serves") }
            for payload in payloads where !state.apply(payload) {
                world.fail("node \(machine.node) applies an entry that was made on another state")
            }
            report(.applied(through: index))
        case .allowReads: allowsReads = true
        case .serve(let ballot, _):
            self.ballot = ballot
            isPaused = false
            allowsReads = true
        case .stop:
            ballot = nil
            allowsReads = false
            waiting = []
            report(.stopped)
        case .pause(let pauses):
            isPaused = pauses
            for (request, node) in exchange(&waiting, with: []) { run(request, from: node) }
        case .beginSnapshot:
            if walk != nil { world.fail("node \(machine.node) begins a second walk") }
            walk = 0
            report(.snapshotChunk(ToyCoding.encode([state.entryCount, state.digest]), isLast: false))
        case .continueSnapshot:
            guard let register = walk else { return world.fail("node \(machine.node) has no walk to continue") }
            walk = register + 1 < state.values.count ? register + 1 : nil
            let fields = [UInt64(register), state.values[register], state.versions[register]]
            report(.snapshotChunk(ToyCoding.encode(fields), isLast: walk == nil))
        case .cancelSnapshot: walk = nil
        }
    }

    func run(_ request: ToyRequest, from node: UInt8) {
        func message(_ kind: ToyRequest.Kind) -> AddressedMessage {
            AddressedMessage(
                node: node, bytes: ToyRequest(kind, keyspace, number: request.number, summary: state.summary).bytes)
        }
        guard let ballot else {
            guard request.kind == .localRead else { return }
            return allowsReads ? machine.post(.send(message(.reply))) : report(.readWaits)
        }
        if isPaused { return waiting.append((request, node)) }
        var payload: [UInt8] = []
        if request.kind == .write {
            payload = ToyCoding.encode([state.digest, request.number % 3, world.random.next() >> 40])
            _ = state.apply(payload)
        }
        report(
            .propose(
                Proposal(
                    ballot: ballot, payload: payload, needsRound: request.kind != .localRead,
                    replies: [message(.reply)], notices: request.number % 4 == 0 ? [message(.notice)] : [])))
    }
}
