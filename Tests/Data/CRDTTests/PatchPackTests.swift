/// Packed patches in a cell, beside the patches that they stand for.
import A2Base
import Testing

@testable import A2CRDT

@Suite struct PatchPackTests {
    private static let author = Replica(node: 1)

    private func state(_ operations: [PatchOperation], packed: Bool) -> KeyState {
        var state = KeyState()
        for (index, operation) in operations.enumerated() {
            state.modified = Stamp(tick: UInt64(index + 1), replica: Self.author)
            state.cell.insert(Patch(stamp: state.modified, target: .zero, operations: [operation]))
        }
        if packed {
            state.cell.merge(state.cell.packs(of: Self.author, above: .zero, upTo: .distantFuture), faults: [])
        }
        return state
    }

    private func survivesEncoding(_ state: KeyState) -> Bool {
        var buffer = ByteBuffer()
        state.encode(to: &buffer)
        return buffer.array.withView { bytes in
            var reader = ByteReader(bytes)
            return KeyState.decode(&reader) == state
        }
    }

    @Test("Patches that arrive in any order, or twice, keep a cached value right", arguments: 0..<UInt64(20))
    func anyOrder(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var cell = Cell()
        var shown: [UInt8] = []
        for _ in 0..<300 {
            let tick = 1 + random.below(200)
            let stamp = Stamp(tick: UInt64(tick), replica: Replica(node: UInt8(1 + tick % 3)))
            let operation = PatchOperation.setBit(offset: tick % 5, bit: random.below(8) != 0)
            let isNew = !cell.patches.contains { $0.stamp == stamp }
            let count = cell.patches.count
            cell.insert(Patch(stamp: stamp, target: .zero, operations: [operation]))
            #expect(cell.patches.count == count + (isNew ? 1 : 0))
            guard isNew else { continue }
            let isApplied = cell.apply(patchAt: cell.patches.position(from: stamp), winner: nil, to: &shown)
            #expect(isApplied && shown == cell.visible)
        }
    }

    @Test("Scattered and overlapping writes pack into one patch with the same value", arguments: 0..<UInt64(20))
    func sameValue(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let operations: [PatchOperation] = (0..<30).map { _ in
            random.below(4) == 0
                ? .overwrite(offset: random.below(1500), bytes: (0...random.below(100)).map { UInt8($0) })
                : .setBit(offset: random.below(16000), bit: random.below(2) == 0)
        }
        var packed = state(operations, packed: true)
        var loose = state(operations, packed: false)
        #expect(packed.cell.patches.count == 1 && survivesEncoding(packed))
        #expect(packed.cell.visible == loose.cell.visible)
        // Bits that no write has touched keep the value of the base.
        let base = CellBase(dot: .zero, value: [UInt8](repeating: 0xA5, count: 1700))
        packed.cell.insert(base)
        loose.cell.insert(base)
        #expect(packed.cell.visible == loose.cell.visible)
    }

    @Test("The frames of packed patches change nothing when they come after a snapshot")
    func replayed() {
        let operations: [PatchOperation] = [.append([1]), .append([2]), .append([3])]
        var packed = state(operations, packed: true)
        for patch in state(operations, packed: false).cell.patches { packed.cell.insert(patch) }
        packed.cell.merge(
            state(Array(operations[..<2]), packed: false).cell.packs(
                of: Self.author, above: .zero, upTo: .distantFuture), faults: [])
        #expect(packed == state(operations, packed: true))
    }

    @Test("In a join the wider patch wins", arguments: [true, false])
    func joined(isPackedHere: Bool) {
        let operations: [PatchOperation] = [.append([1]), .append([2]), .append([3])]
        let patches = state(operations, packed: isPackedHere).cell.patches.joined(
            with: state(operations, packed: !isPackedHere).cell.patches, refusedHere: { _ in false },
            refusedThere: { _ in false })
        #expect(patches == state(operations, packed: true).cell.patches)
    }

    @Test("A state is refused if a packed range is reversed, foreign, or holds another patch")
    func refusedStates() {
        let firsts = [
            Stamp(tick: 9, replica: Self.author), Stamp(tick: 1, replica: Replica(node: 2)),
            Stamp(tick: 1, replica: Self.author),
        ]
        for first in firsts {
            var state = state([.append([1]), .append([2])], packed: false)
            state.cell.patches[1].first = first
            #expect(!survivesEncoding(state))
        }
    }
}
