/// Runs one random history of three writers twice: with the compact forms, and with the general rules as the oracle.
import A2Base
import A2CRDT
import A2TestSupport
import Testing

@testable import A2Keyspace

private enum Operation {
    case set(field: [UInt8]?, value: [UInt8])
    case delete(field: [UInt8]?)
    case append
    case expire(ofHash: Bool, milliseconds: Int64)
    case deleteHash

    static let fields: [[UInt8]] = [[97], [98]]

    init(_ random: inout SeededRandom, now: Int64) {
        let field = random.below(3) == 0 ? nil : Self.fields[random.below(2)]
        let length = [0, 1, 8, 30, 30, 300, 2500][random.below(7)]
        switch random.below(40) {
        case 0, 1: self = .delete(field: field)
        case 2: self = .append
        case 3: self = .expire(ofHash: false, milliseconds: now + 100_000)
        case 4..<12: self = .expire(ofHash: true, milliseconds: now + (random.below(20) == 0 ? 15 : 100_000))
        case 12: self = .deleteHash
        default: self = .set(field: field, value: Array(repeating: UInt8(65 + random.below(26)), count: length))
        }
    }

    /// Takes the same shortcuts as the commands do, unless the frame is a draft.
    func run(_ bench: PartitionBench) {
        bench.with(Array("s".utf8)) { string in
            bench.with(Array("h".utf8)) { hash in run(string: string, hash: hash) }
        }
    }

    private func run(string: KeyHandle, hash: KeyHandle) {
        switch self {
        case .set(nil, let value): value.withView { string.set(.bytes($0)) }
        case .set(let field?, let value):
            field.withView { name in
                value.withView { text in
                    if ClosedHash.set(0..<1, in: hash, field: { _ in (name, text) }) != nil { return }
                    _ = hash.makeCollection(.hash)?.set(name, to: .bytes(text))
                }
            }
        case .delete(nil): string.delete()
        case .delete(let field?):
            guard case .found(let fields) = hash.changeCollection(.hash) else { return }
            _ = field.withView { fields.remove($0) }
        case .append: _ = [33].withView { string.append($0) }
        case .expire(let isOfHash, let milliseconds):
            let key = isOfHash ? hash : string
            if !ClosedHash.moveDeadline(of: key, to: milliseconds), key.exists {
                key.setDeadline(milliseconds: milliseconds)
            }
        case .deleteHash: hash.delete()
        }
    }
}

/// Three nodes, and how far each has got in the frames and heartbeats of the others.
private struct Writers {
    let nodes: [FleetNode]
    private var nextFrame = [[Int]](repeating: [0, 0, 0], count: 3)
    private var nextBeat = [[Int]](repeating: [0, 0, 0], count: 3)

    init(_ faults: Faults) { nodes = pair(faults) }

    mutating func deliver(from origin: Int, to node: Int, _ now: Int64) {
        guard origin != node else { return }
        let sender = nodes[origin]
        let frame = nextFrame[origin][node]
        let beat = nextBeat[origin][node]
        if beat < sender.beats.count, sender.beats[beat].framesBefore <= frame {
            nodes[node].note(sender.beats[beat], by: sender.replica)
            nextBeat[origin][node] += 1
        } else if frame < sender.sent.count, nodes[node].receive(sender.sent[frame], now) == .applied {
            nextFrame[origin][node] += 1
        }
    }
}

extension FleetNode {
    /// Visits the entries of the string and of the fields.
    fileprivate func forEachEntry(_ body: (Entry?) -> Void) {
        for field in [nil] + Operation.fields {
            Array((field == nil ? "s" : "h").utf8).withView { key in
                (field ?? []).withView { name in
                    let type: ValueType = field == nil ? .string : .hash
                    let place = CellPlace(database: 0, key: key, type: type, part: .element, element: name)
                    partition.pointee.withEntry(at: place, body)
                }
            }
        }
        partition.pointee.settleTouched(.zero)
    }

    /// The unsettled writes of each cell. The compact and general forms settle at different moments, so cells that may
    /// have settled are checked only by comparing the views.
    fileprivate var unsettledValues: [[String]] {
        let cut = partition.pointee.settleCut
        var cells: [[String]] = []
        forEachEntry { entry in
            guard let entry, entry.stamp > cut else { return cells.append([]) }
            let state = entry.unsettledState ?? KeyState(settledValue: entry.text, dot: entry.stamp, deadline: nil)
            cells.append(state.cell.bases.filter { $0.dot > cut }.map { "\($0.dot) \($0.value.hashValue)" })
        }
        return cells
    }
}

#if DEBUG
    @Suite(.longRunning) struct ConcurrentValuesTests {
        @Test("Concurrent values in compact form merge and settle as the general form does")
        func equivalence() throws {
            var compactCount = 0
            for seed in Search.seeds(count: 30) { try compare(seed: seed, &compactCount) }
            #expect(compactCount > 500, "few cells ever had concurrent values, so little was tested")
        }

        @Test("A DEL wins over a concurrent PFADD to a HyperLogLog that had lost to another value")
        func hiddenHyperLogLog() {
            var writers = Writers([])
            let now = PartitionBench.start
            let nodes = writers.nodes
            func add(register: UInt8, at time: Int64) {
                nodes[0].write(time) { bench in
                    bench.with([115]) { key in [0, register, 1].withView { key.raise($0) } }
                }
            }
            var registers: [UInt8] = []
            PatchOperation.raise([0, 1, 1]).apply(to: &registers)
            nodes[0].write(now) { bench in bench.with([115]) { key in registers.withView { key.set(.bytes($0)) } } }
            nodes[1].set("s", "text", 1)
            writers.deliver(from: 0, to: 1, now + 2)
            nodes[1].delete("s", 3)
            add(register: 2, at: now + 4)
            writers.deliver(from: 0, to: 1, now + 5)
            #expect(nodes[1].shown("s") == "nil until -")
        }

        private func compare(seed: UInt64, _ compactCount: inout Int) throws {
            var random = SeededRandom(seed: seed)
            var both = [Writers([]), Writers(.composesAll)]
            var now = PartitionBench.start
            for step in 0..<500 {
                now += Int64(random.below(3))
                let node = random.below(3)
                let origin = random.below(3)
                let action = step < 350 ? random.below(20) : 4 + random.below(16)
                let operation = Operation(&random, now: now)
                for index in both.indices {
                    switch action {
                    case 0..<4:
                        both[index].nodes[node].write(now) { bench in
                            bench.context.pointee.drafts = index == 1
                            operation.run(bench)
                        }
                    case 4, 5: both[index].nodes[node].beat(now)
                    case 6: both[index].nodes[node].settle()
                    default: for _ in 0..<3 { both[index].deliver(from: origin, to: node, now) }
                    }
                }
                let compact = both[0].nodes[node]
                let general = both[1].nodes[node]
                try #require(compact.unsettledValues == general.unsettledValues, "seed \(seed), step \(step)")
                for key in ["s", "h"] {
                    try #require(compact.view(key, at: now) == general.view(key, at: now), "seed \(seed), step \(step)")
                }
                try #require(compact.partition.wrongMemory == nil, "seed \(seed), step \(step)")
                compact.forEachEntry {
                    if let entry = $0, entry.kind == .marked, !MarkedValue(entry).losers.isEmpty { compactCount += 1 }
                }
            }
        }
    }
#endif
