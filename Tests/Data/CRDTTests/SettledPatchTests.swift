/// A patch names the stamp at which its author settled the value. Other nodes may have settled it under another stamp.
import A2Base
import Testing

@testable import A2CRDT

@Suite struct SettledPatchTests {
    private let key = testKey("k")

    private func stamp(_ tick: UInt64, node: UInt8) -> Stamp {
        Stamp(tick: tick << Stamp.counterBits, replica: Replica(node: node))
    }

    @Test("A patch in a frame finds a base that holds later patches already")
    func inFrame() {
        let set = stamp(1, node: 1)
        let settledByPeer = stamp(2, node: 2)
        let appended = stamp(3, node: 1)
        var state = KeyState(value: bytes("v"), stamp: set, deadline: nil, isSettled: false)
        state.cell.insert(Patch(stamp: appended, target: set, operations: [.append(bytes("a"))]))
        // A later record keeps the key from settling as a whole.
        state.raiseModified(to: stamp(9, node: 1))
        state.settle(stamp(4, node: 1).asCut)

        var delta = Delta()
        delta.patches = Delta.NewPatches(target: .settled(settledByPeer), operations: [.append(bytes("b"))])
        let frame = FrameContext(
            stamp: stamp(5, node: 2), dependencies: VersionVector([set]), prev: settledByPeer, cut: .zero)
        var receiver = MergeContext(versions: VersionVector([stamp(9, node: 1), settledByPeer]))
        state.merge(delta, of: key, in: frame, receiver: &receiver)
        #expect(state.visible(at: 0) == bytes("vab"))
    }

    @Test("A patch in a state finds a value that has settled under an earlier stamp", arguments: [true, false])
    func inState(isPatchedHere: Bool) {
        let set = stamp(1, node: 1)
        let touched = stamp(3, node: 2)
        let appended = stamp(5, node: 1)
        let fences = VersionVector([stamp(4, node: 1), stamp(4, node: 2)])
        let plain = (
            state: KeyState(settledValue: bytes("v"), dot: set, deadline: nil),
            context: StateContext(
                versions: VersionVector([set, stamp(6, node: 2)]), fences: fences, settleCut: stamp(4, node: 1).asCut)
        )
        var patched = (
            state: KeyState(settledValue: bytes("v"), dot: touched, deadline: nil),
            context: StateContext(
                versions: VersionVector([appended, touched]), fences: fences, settleCut: touched.asCut)
        )
        patched.state.cell.insert(Patch(stamp: appended, target: touched, operations: [.append(bytes("a"))]))
        patched.state.raiseModified(to: appended)

        let (here, there) = isPatchedHere ? (patched, plain) : (plain, patched)
        var joined = here.state
        StateJoin(here: here.context, there: there.context).join(&joined, there.state, of: key)
        #expect(joined.visible(at: 0) == bytes("va"))
    }
}
