/// Single cases of joining states, and what damaged bytes do.
import A2Base
import A2CRDT
import A2TestSupport
import Testing

@testable import A2Keyspace

private let start = PartitionBench.start

@Suite struct StateJoinTests {
    @Test("A slice ends where it has as many bytes as are wanted, and the state is whole all the same")
    func bytesWanted() {
        let nodes = pair()
        for index in 0..<200 { nodes[0].set("key\(index)", String(repeating: "x", count: 5000), Int64(index)) }
        var export = StateExport(nodes[1].partition.pointee.stateRequest())
        var state = ByteBuffer()
        export.writeHead(nodes[0].partition, into: &state)
        var slices = 0
        var longest = 0
        while true {
            let start = state.count
            let isLast = export.writeSlice(nodes[0].partition, bucketsMax: 1000, bytesWanted: 10_000, into: &state)
            longest = max(longest, state.count - start)
            slices += 1
            if isLast { break }
        }
        // A slice may exceed the requested size by one bucket.
        #expect(slices > 20 && longest < 100_000, "\(slices) slices, the longest of \(longest) bytes")
        #expect(nodes[1].join(state.array, fences: nodes[0].fences) == .joined(keysChanged: 200))
    }

    @Test("A name with the same shared hash does not hide a deletion", arguments: [true, false], [true, false])
    func twins(isTwinLeftOut: Bool, isWalked: Bool) {
        // The second word cancels the difference that the lengths make.
        let name = Array("member01".utf8)
        let factor: UInt64 = 0x9E37_79B9_7F4A_7C15
        let twin = name + withUnsafeBytes(of: (8 &* factor) ^ (16 &* factor)) { zip(name, $0).map(^) }
        #expect(name.withView { sharedHash($0, seed: 5) } == twin.withView { sharedHash($0, seed: 5) })
        let nodes = pair()
        func writeTwin(_ milliseconds: Int64) {
            nodes[0].write(start + milliseconds) { $0.with(twin) { $0.set(.bytes(.empty)) } }
        }
        if isTwinLeftOut { writeTwin(1) }
        nodes[0].set("member01", "v", 2)
        _ = nodes[1].take(from: nodes[0])
        if !isTwinLeftOut { writeTwin(3) }
        nodes[0].delete("member01", 4)
        let bytes = state(of: nodes[0], for: nodes[1])
        _ =
            isWalked
            ? nodes[1].walk(bytes, fences: nodes[0].fences) {}.outcome : nodes[1].join(bytes, fences: nodes[0].fences)
        #expect(nodes[1].shown("member01") == "nil until -")
        #expect(nodes[1].bench.with(twin) { $0.exists })
    }

    @Test("A state of release 0.11 lists a cell by its shared hash alone") func unpairedNames() {
        "kept".withBytes { key in
            let place = CellPlace(database: 0, key: key)
            var names = StateNames(salt: 9)
            #expect(!names.contains(place))
            names.insert(hash: StateExport.nameHash(place, salt: 9))
            #expect(names.contains(place))
            #expect(StateNames.secretHash(of: place, salt: 9) == 0x63CD_C56E_5E82_C315, "peers exchange this hash")
        }
    }

    @Test("A node that counts only itself has no cut for others, nor for its own next life")
    func standaloneCut() throws {
        let bench = PartitionBench()
        bench.set("k", "v")
        _ = bench.commit()
        #expect(!bench.partition.pointee.announcedCut.isZero)
        var export = StateExport(.everything)
        var state = ByteBuffer()
        export.writeHead(bench.partition, into: &state)
        while !export.writeSlice(bench.partition, bucketsMax: 100, into: &state) {}
        let cut = try state.array.withView { try StateDocument($0, databases: 16) { _ in }.head.cut }
        #expect(cut.isZero)
    }

    @Test("Both writes of two that wrote alone survive, and the later one shows", arguments: [false, true])
    func strangers(isFirstLater: Bool) {
        let nodes = pair()
        nodes[0].set("k", "one", isFirstLater ? 9 : 1)
        nodes[1].set("k", "two", 5)
        nodes[1].increment("n", 3, 6)
        nodes[0].set("own", "x", 10)
        #expect(nodes[0].take(from: nodes[1]) == .joined(keysChanged: 2))
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 2))
        for node in nodes[..<2] {
            #expect(node.shown("k") == (isFirstLater ? "'one' until -" : "'two' until -"))
            #expect(node.shown("n") == "'3' until -")
            #expect(node.shown("own") == "'x' until -")
            #expect(node.take(from: nodes[0]) == .joined(keysChanged: 0))
        }
        // Node 0 has kept the losing value too, so its delete covers both values. A removal covers only the writes that
        // its author has seen.
        let clear = nodes[0].sent.count
        nodes[0].delete("k", 20)
        #expect(nodes[1].receive(nodes[0].sent[clear], start + 30) == .applied)
        #expect(nodes[1].shown("k") == "nil until -")
    }

    @Test("Keys whose stamps their sender has raised take no more memory than there, and are passed on raised")
    func raisedStamps() {
        let nodes = pair()
        for index in 0..<500 { nodes[0].set("key\(index)", "value", Int64(index)) }
        let firstStamp = nodes[0].sent[0].stamp
        nodes[1].set("later", "value", 900)
        _ = nodes[0].take(from: nodes[1])
        #expect(nodes[0].partition.pointee.resurrectedKeys.mayContain(firstStamp))
        let empty = pair()[2]
        #expect(empty.take(from: nodes[0]) == .joined(keysChanged: 501))
        #expect(empty.partition.pointee.usedBytes < nodes[0].partition.pointee.usedBytes * 5 / 4)
        #expect(empty.partition.pointee.resurrectedKeys.mayContain(firstStamp))
    }

    @Test("A write that a cut never covered does not settle until a later one does")
    func strangersUnderACut() {
        let nodes = pair()
        let stranger = FleetNode(replica: Replica(node: 9), members: [], seed: 9)
        nodes[0].set("k", "one", 9)
        stranger.set("k", "two", 5)
        func cut(_ milliseconds: Int64) -> Stamp {
            let tick = UInt64(start + milliseconds - Stamp.epochMilliseconds) << Stamp.counterBits
            return Stamp(tick: tick, replica: nodes[0].replica).asCut
        }
        nodes[0].partition.pointee.adopt(cut: cut(50), settleCut: cut(50), fences: VersionVector())
        #expect(nodes[0].take(from: stranger) == .joined(keysChanged: 1))
        #expect(nodes[0].partition.pointee.settleCut == .zero)
        // `stranger` has not seen node 0's value "one", so its delete does not remove that value.
        stranger.delete("k", 60)
        #expect(nodes[0].receive(stranger.sent[1], start + 61) == .applied)
        #expect(stranger.take(from: nodes[0]) == .joined(keysChanged: 1))
        #expect(nodes[0].shown("k") == "'one' until -")
        #expect(stranger.shown("k") == "'one' until -")
        nodes[0].partition.pointee.adopt(cut: cut(90), settleCut: cut(90), fences: VersionVector())
        #expect(nodes[0].partition.pointee.settleCut == cut(90))
    }

    /// The receiver has settled nothing, and came back from a crash with fences that lie before the sender's settle
    /// cut. It nevertheless has every write that went into the sender's settled value of this key.
    @Test("Writes that only one side has settled count as the same history", arguments: [false, true], [40, 60])
    func onePast(isFaulty: Bool, fenceAt: Int64) {
        let nodes = pair(isFaulty ? .joinIgnoresPast : [])
        nodes[2].increment("n", 4, 1)
        nodes[2].change("s", adds: "x", 2)
        nodes[2].change("s", adds: "y", 3)
        for frame in nodes[2].sent {
            for node in nodes[..<2] { #expect(node.receive(frame, start + 4) == .applied) }
        }
        let cut = stamp(50, nodes[0].replica).asCut
        nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        nodes[0].settle()
        let known = VersionVector([stamp(fenceAt, nodes[0].replica), stamp(fenceAt, nodes[2].replica)])
        nodes[1].partition.pointee.adopt(cut: .zero, settleCut: .zero, fences: known)
        nodes[1].increment("n", 5, 71)
        nodes[0].increment("n", 1, 72)
        nodes[0].change("s", adds: "z", 73)
        _ = nodes[1].take(from: nodes[0])
        #expect((nodes[1].shown("n") == "'10' until -") != isFaulty, "\(nodes[1].shown("n"))")
        #expect(nodes[1].shown("s") == "{x,y,z} until -")
    }

    @Test("A count survives the join of a node that lacks an older write of an expelled one")
    func pastWithGap() {
        let nodes = pair()
        nodes[2].increment("other", 1, 1)
        nodes[1].increment("n", 4, 2)
        for frame in nodes[2].sent + nodes[1].sent { #expect(nodes[0].receive(frame, start + 4) == .applied) }
        let cut = stamp(50, nodes[0].replica).asCut
        nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        nodes[0].settle()
        nodes[1].increment("later", 1, 71)
        _ = nodes[1].take(from: nodes[0])
        #expect(["n", "other"].map { nodes[1].shown($0) } == ["'4' until -", "'1' until -"])
    }

    #if DEBUG
        @Test("The first frame of a new replica id follows no stamp of the former", arguments: [true, false])
        func newReplica(hasFix: Bool) {
            let nodes = pair()
            nodes[0].set("k", "v", 1)
            _ = nodes[1].take(from: nodes[0])
            nodes[1].set("other", "v", 2)
            _ = nodes[0].take(from: nodes[1])
            let partition = nodes[0].partition
            if !hasFix { partition.pointee.leaveOut(.inheritsFormerWrites) }
            partition.pointee.causal.switchReplica(as: Replica(rawValue: 256 + UInt16(nodes[0].replica.impliedNode)))
            partition.pointee.causal.adoptOwnWrites()
            let previous = partition.pointee.latestOwnStamp
            #expect(previous.isZero == hasFix)
        }
    #endif

    private func stamp(_ milliseconds: Int64, _ replica: Replica) -> Stamp {
        let sinceEpoch = UInt64(start + milliseconds - Stamp.epochMilliseconds)
        return Stamp(tick: sinceEpoch << Stamp.counterBits, replica: replica)
    }

    /// The receiver has settled nothing, and does not know the new replica id under which the sender has written since.
    /// The writes under that id lie above the cut that the receiver had.
    @Test("Settled writes count as the same history for a node that had the cut, also if the other has a new name")
    func onePastUnderNewName() {
        let nodes = pair()
        nodes[2].increment("n", 4, 1)
        for frame in nodes[2].sent {
            for node in nodes[..<2] { #expect(node.receive(frame, start + 4) == .applied) }
        }
        let cut = stamp(50, nodes[0].replica).asCut
        nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
        nodes[0].settle()
        nodes[1].partition.pointee.adopt(cut: cut, settleCut: .zero, fences: VersionVector())
        nodes[0].partition.pointee.causal.switchReplica(
            as: Replica(rawValue: 256 + UInt16(nodes[0].replica.impliedNode)))
        nodes[0].increment("n", 1, 72)
        nodes[1].increment("n", 5, 71)
        _ = nodes[1].take(from: nodes[0])
        #expect(nodes[1].shown("n") == "'10' until -")
    }

    /// The node returns from a backup. Meanwhile the others have settled the writes of a replica of which it has never
    /// heard.
    @Test(
        "A node that comes back with less than its former life had does not take what it never had for removed",
        arguments: [0, 1])
    func broughtBack(othersWrites: Int) {
        let nodes = pair()
        nodes[0].increment("old", 1, 1)
        #expect(nodes[1].receive(nodes[0].sent[0], start + 4) == .applied)
        let early = stamp(20, nodes[0].replica).asCut
        let fences = VersionVector([stamp(25, nodes[0].replica), stamp(25, nodes[1].replica)])
        for node in nodes[..<2] { node.partition.pointee.adopt(cut: early, settleCut: early, fences: fences) }
        nodes[2].change("s", adds: "x", 61)
        #expect(nodes[0].receive(nodes[2].sent[0], start + 64) == .applied)
        for _ in 0..<othersWrites { nodes[0].increment("old", 1, 65) }
        let cut = stamp(100, nodes[0].replica).asCut
        let later = VersionVector([stamp(100, nodes[0].replica), stamp(100, nodes[2].replica)])
        nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: later)
        nodes[0].settle()
        nodes[1].partition.pointee.causal.switchReplica(
            as: Replica(rawValue: 256 + UInt16(nodes[1].replica.impliedNode)))
        nodes[1].increment("new", 5, 171)
        _ = nodes[1].take(from: nodes[0])
        _ = nodes[0].take(from: nodes[1])
        for node in nodes[..<2] {
            #expect(node.shown("s") == "{x} until -")
            #expect(node.shown("old") == "'\(1 + othersWrites)' until -")
            #expect(node.shown("new") == "'5' until -")
        }
    }

    /// A node restarts empty, and joins the states of two peers, of which only one has settled. Only the fence of the
    /// node's own former run proves that the settled peer had the writes that the other peer has.
    @Test("A node that comes back empty learns up to where the others have all of its former life")
    func formerFence() {
        let nodes = pair()
        nodes[2].change("s", adds: "x", 3)
        nodes[2].change("s", adds: "y", 4)
        for frame in nodes[2].sent { #expect(nodes[0].receive(frame, start + 5) == .applied) }
        let fences = VersionVector((0..<3).map { stamp(60, nodes[$0].replica) })
        let cut = stamp(50, nodes[0].replica).asCut
        nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: fences)
        nodes[0].settle()
        nodes[2].partition.pointee.adopt(cut: .zero, settleCut: .zero, fences: fences)
        // Each of the two peers gets a write that the other lacks.
        nodes[2].change("s", adds: "z", 65)
        nodes[1].set("other", "1", 70)
        #expect(nodes[0].receive(nodes[1].sent[0], start + 71) == .applied)
        let life = FleetNode(
            replica: nodes[1].replica, members: nodes.map(\.replica), seed: 9)
        _ = life.take(from: nodes[2])
        _ = life.take(from: nodes[0])
        #expect(life.shown("s") == "{x,y,z} until -")
        life.set("later", "1", 5)
        #expect(life.sent.count == 1 && life.partition.pointee.momentMilliseconds > start + 60)
    }

    /// A peer patches a value that it has settled, so its patch names the settled value. The receiver has not settled
    /// that value, because a walk over its partition has already recorded which writes the exported state covers.
    @Test(
        "A write that settles under a peer's patch while a state is walked is not repeated by later frames",
        arguments: [false, true])
    func patchDuringWalk(isFaulty: Bool) {
        let nodes = pair()
        nodes[1].append("k", "a", 1)
        nodes[1].increment("n", 10, 2)
        for frame in nodes[1].sent { #expect(nodes[0].receive(frame, start + 3) == .applied) }
        nodes[0].partition.pointee.causal.beginWalk()
        var export = StateExport(.everything)
        var state = ByteBuffer()
        export.writeHead(nodes[0].partition, into: &state)
        nodes[0].append("k", "b", 5)
        nodes[0].increment("n", 1, 6)
        for frame in nodes[0].sent { #expect(nodes[1].receive(frame, start + 7) == .applied) }
        // Every member has acknowledged the write.
        let tick = UInt64(start + 50 - Stamp.epochMilliseconds) << Stamp.counterBits
        let cut = Stamp(tick: tick, replica: nodes[0].replica).asCut
        for node in nodes[..<2] {
            node.partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
            node.settle()
        }
        nodes[1].append("k", "c", 60)
        nodes[1].append("n", "0", 61)
        for frame in nodes[1].sent[2...] { #expect(nodes[0].receive(frame, start + 62) == .applied) }
        while !export.writeSlice(nodes[0].partition, bucketsMax: 1, into: &state) {}
        nodes[0].partition.pointee.causal.endWalk()
        let again = FleetNode(
            replica: Replica(node: 9), members: [], seed: 9, faults: isFaulty ? .repeatsSettled : [])
        _ = again.join(state.array, fences: VersionVector())
        for frame in nodes[0].sent { #expect(again.receive(frame, start + 70) == .applied) }
        for frame in nodes[1].sent[2...] { #expect(again.receive(frame, start + 71) == .applied) }
        for node in nodes[..<2] {
            #expect(node.shown("k") == "'abc' until -")
            #expect(node.shown("n") == "'110' until -")
        }
        #expect(again.shown("k") == (isFaulty ? "'abbc' until -" : "'abc' until -"))
        #expect(again.shown("n") == (isFaulty ? "'120' until -" : "'110' until -"))
    }

    @Test("Keys that the sender deleted are removed, and those it never saw stay")
    func deletions() {
        let nodes = pair()
        nodes[0].set("gone", "1", 1)
        nodes[0].set("stays", "2", 2)
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 2))
        nodes[0].delete("gone", 10)
        nodes[1].set("new", "3", 11)
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 1))
        #expect(nodes[1].shown("gone") == "nil until -")
        #expect(nodes[1].shown("stays") == "'2' until -")
        #expect(nodes[1].shown("new") == "'3' until -")
    }

    /// The sender deletes a key, and then receives an older increment, which brings the key back. The key's stamp is
    /// now one that the receiver knows, so it does not reveal the delete, which the receiver lacks.
    @Test("A key that came back after a delete goes whole to a peer that lacks the delete", arguments: [0, 1])
    func returned(relays: Int) {
        let nodes = pair()
        // The key starts as a plain value. Deleting a counter would leave resets that carry the stamp of the delete.
        nodes[0].set("k", "3", 1)
        nodes[2].increment("k", 10, 5)
        nodes[0].set("other", "x", 6)
        for frame in nodes[0].sent + nodes[2].sent { #expect(nodes[1].receive(frame, start + 7) == .applied) }
        #expect(nodes[1].shown("k") == "'13' until -")
        nodes[0].delete("k", 9)
        #expect(nodes[0].receive(nodes[2].sent[0], start + 10) == .applied)
        #expect(nodes[0].shown("k") == "'10' until -")
        var source = nodes[0]
        for number in 0..<relays {
            let relay = FleetNode(replica: Replica(node: UInt8(20 + number)), members: [], seed: 7)
            #expect(relay.take(from: source) == .joined(keysChanged: 2))
            source = relay
        }
        _ = nodes[1].take(from: source)
        #expect(nodes[1].shown("k") == "'10' until -")
    }

    /// Two removes each delete one of a key's two values, and the older remove is applied last. The key must count as
    /// removed at the later stamp, because the later remove is the only write that the receiver lacks.
    @Test("A key that came back after losing more than its last goes whole to a peer that lacks that")
    func returnedAfterSeveral() {
        let nodes = pair()
        let fourth = FleetNode(replica: Replica(node: 4), members: [], seed: 4)
        nodes[1].set("k", "a", 2)
        fourth.set("k", "b", 5)
        nodes[2].set("k", "c", 6)
        nodes[1].delete("k", 8)
        nodes[2].set("other", "1", 9)
        nodes[2].delete("k", 10)
        for frame in [nodes[1].sent[0]] + nodes[2].sent { #expect(nodes[0].receive(frame, start + 11) == .applied) }
        #expect(nodes[0].shown("k") == "'a' until -")
        #expect(nodes[0].receive(nodes[1].sent[1], start + 12) == .applied)
        #expect(nodes[0].shown("k") == "nil until -")
        for frame in nodes[2].sent[..<2] { #expect(nodes[1].receive(frame, start + 13) == .applied) }
        for node in nodes[..<2] { #expect(node.receive(fourth.sent[0], start + 14) == .applied) }
        #expect(nodes[0].shown("k") == "'b' until -")
        #expect(nodes[1].shown("k") == "'c' until -")
        _ = nodes[1].take(from: nodes[0])
        #expect(nodes[1].shown("k") == "'b' until -")
    }

    /// Node 1 joins a state whose sender has removed the key. Nothing changes, because the sender had not seen node 1's
    /// write, and node 1 never had the removed one. Node 0 has both writes, and must learn of the removal from node 1.
    @Test("A state's removal from a surviving key reaches the peers that have the removed write")
    func removedElsewhere() {
        let nodes = pair()
        nodes[2].append("k", "z", 1)
        nodes[1].append("k", "a", 3)
        nodes[2].set("other", "1", 6)
        nodes[2].delete("k", 8)
        for frame in nodes[2].sent[..<2] + nodes[1].sent { #expect(nodes[0].receive(frame, start + 9) == .applied) }
        #expect(nodes[0].shown("k") == "'za' until -")
        #expect(nodes[1].take(from: nodes[2]) == .joined(keysChanged: 1))
        #expect(nodes[1].shown("k") == "'a' until -")
        _ = nodes[0].take(from: nodes[1])
        #expect(nodes[0].shown("k") == "'a' until -")
    }

    /// A remove arrives before the writes that it removes. It finds no key, and leaves only the metadata that rejects
    /// those writes later. Then a write that the remove had not seen creates the key.
    @Test("A remove that found nothing goes to a peer that has what it removes", arguments: [false, true])
    func removedAhead(flushes: Bool) {
        let nodes = pair()
        let others = [9, 20].map { FleetNode(replica: Replica(node: $0), members: [], seed: 3) }
        others[0].append("k", "p", 3)
        nodes[2].append("k", "q", 5)
        #expect(nodes[1].receive(nodes[2].sent[0], start + 6) == .applied)
        nodes[1].set("other", "1", 7)
        if flushes {
            nodes[1].write(start + 9) { bench in _ = bench.partition.pointee.flush(database: 0, &bench.context.pointee)
            }
        } else {
            nodes[1].delete("k", 9)
        }
        for frame in nodes[1].sent + others[0].sent + nodes[2].sent {
            #expect(nodes[0].receive(frame, start + 10) == .applied)
        }
        #expect(nodes[0].shown("k") == "'p' until -")
        for frame in others[0].sent + nodes[2].sent + nodes[1].sent[..<1] {
            #expect(others[1].receive(frame, start + 11) == .applied)
        }
        #expect(others[1].shown("k") == "'pq' until -")
        _ = others[1].take(from: nodes[0])
        #expect(others[1].shown("k") == "'p' until -")
    }

    @Test("Keys left out because they are known are not taken for deleted", arguments: [false, true])
    func leftOut(isFaulty: Bool) {
        #if DEBUG
            let nodes = pair(isFaulty ? .joinClearsUnsent : [])
            for index in 0..<50 { nodes[0].set("old\(index)", "x", Int64(index)) }
            #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 50))
            nodes[0].set("later", "1", 100)
            let state = state(of: nodes[0], for: nodes[1])
            var fullCount = 0
            state.withView { _ = try? StateDocument($0, databases: 16) { if case .plain = $0 { fullCount += 1 } } }
            #expect(fullCount == 1 && state.count < 50 * 21 + 200, "\(fullCount) keys in \(state.count) bytes")
            nodes[1].set("mine", "2", 101)
            _ = nodes[1].join(state, fences: nodes[0].fences)
            #expect(nodes[1].shown("later") == "'1' until -")
            #expect(nodes[1].shown("mine") == "'2' until -")
            #expect((nodes[1].shown("old7") == "'x' until -") != isFaulty)
        #endif
    }

    /// The sender has applied a remove, but the removed write has reached neither the sender nor the receiver.
    @Test("A write that the sender removed before its arrival never appears", arguments: [false, true])
    func pending(isFaulty: Bool) {
        #if DEBUG
            let nodes = pair(isFaulty ? .joinForgetsPending : [])
            nodes[2].set("k", "late", 1)
            #expect(nodes[0].receive(nodes[2].sent[0], start + 2) == .applied)
            nodes[0].delete("k", 3)
            #expect(nodes[1].receive(nodes[0].sent[0], start + 4) == .applied)
            let fresh = FleetNode(
                replica: Replica(node: 9), members: [], seed: 9,
                faults: isFaulty ? .joinForgetsPending : [])
            #expect(fresh.take(from: nodes[1]) == .joined(keysChanged: 0))
            #expect(fresh.receive(nodes[2].sent[0], start + 5) == .applied)
            #expect((fresh.shown("k") == "nil until -") != isFaulty)
        #endif
    }

    @Test("A node that lost its memory continues after its own last frame")
    func joinedOwnStamp() {
        let nodes = pair()
        nodes[0].set("k", "1", 1)
        nodes[0].set("k", "2", 2)
        for frame in nodes[0].sent { #expect(nodes[1].receive(frame, start + 3) == .applied) }
        let last = nodes[0].sent[1].stamp
        nodes[0].forget(seed: 5)
        #expect(nodes[0].take(from: nodes[1]) == .joined(keysChanged: 1))
        #expect(nodes[0].partition.pointee.latestOwnStamp == .zero)
        nodes[0].partition.pointee.causal.adoptOwnWrites()
        #expect(nodes[0].partition.pointee.latestOwnStamp == last)
        nodes[0].set("k", "3", 0)
        #expect(nodes[0].sent[2].prev == last)
        #expect(nodes[1].receive(nodes[0].sent[2], start + 4) == .applied)
        #expect(nodes[1].shown("k") == "'3' until -")
    }

    @Test("A client that watches a key learns that a state changed it, and only then")
    func watches() {
        let nodes = pair()
        nodes[0].set("a", "1", 1)
        nodes[1].set("b", "2", 2)
        var list = WatchList(seed: 0)
        for key in ["a", "b"] {
            Array(key.utf8).withView { list.add(client: key == "a" ? 1 : 2, database: 0, key: $0, type: nil) }
        }
        nodes[1].partition.pointee.watches = list
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 1))
        #expect(nodes[1].partition.pointee.watches.failed(client: 1) { _, _ in nil })
        #expect(!nodes[1].partition.pointee.watches.failed(client: 2) { _, _ in nil })
    }

    @Test("Large values and integers come as they are")
    func kinds() {
        let nodes = pair()
        let large = String(repeating: "large ", count: 10_000)
        nodes[0].set("large", large, 1)
        nodes[0].set("short", "", 2, deadline: start + 50_000)
        #expect(nodes[1].take(from: nodes[0]) == .joined(keysChanged: 2))
        #expect(nodes[1].shown("large") == "'\(large)' until -")
        #expect(nodes[1].shown("short") == "'' until \(start + 50_000)")
        #expect(nodes[1].partition.pointee.footprintBytes > large.utf8.count)
    }

    // MARK: bytes

    @Test("Damaged bytes are refused or joined, and never trap", .longRunning, arguments: 0..<6)
    func damage(seed: UInt64) {
        var fleet = Fleet(seed: seed)
        for _ in 0..<60 {
            fleet.now += 1
            fleet.write(fleet.random.below(3))
            fleet.deliverSome()
        }
        let bytes = state(of: fleet.nodes[0], for: fleet.nodes[1])
        let before = fleet.nodes[1].partition.pointee.versions
        for length in 0..<bytes.count {
            let outcome = fleet.nodes[1].join(Array(bytes[..<length]), fences: VersionVector())
            #expect(outcome == .malformed, "seed \(seed): \(length) of \(bytes.count) bytes")
        }
        #expect(fleet.nodes[1].partition.pointee.versions == before)
        #expect(fleet.nodes[1].join([9] + bytes.dropFirst(), fences: VersionVector()) == .unknownVersion(9))
        var refused = 0
        for round in 0..<1500 {
            var damaged = bytes
            for _ in 0..<1 + fleet.random.below(3) {
                damaged[1 + fleet.random.below(bytes.count - 1)] ^= 1 << UInt8(fleet.random.below(8))
            }
            if round % 7 == 0 { damaged.remove(at: 1 + fleet.random.below(bytes.count - 1)) }
            let node = FleetNode(replica: Replica(node: 7), members: [], seed: 1)
            node.set("own", "x", 1)
            if node.join(damaged, fences: VersionVector()) == .malformed {
                refused += 1
                #expect(node.partition.pointee.keyCount == 1)
            }
        }
        #expect(refused > 300, "seed \(seed): \(refused) of 1500 refused")
    }

    @Test("Requests read back as they were written; other bytes are none")
    func requests() {
        var random = SeededRandom(seed: 3)
        let stamps = (1...4).map { Stamp(tick: random.next() >> 12, replica: Replica(node: $0)) }
        let request = StateRequest(versions: VersionVector(stamps), fences: VersionVector([stamps[2]]), isEmpty: true)
        var buffer = ByteBuffer()
        request.encode(to: &buffer)
        #expect(StateRequest.decode(buffer.view) == request)
        for length in 0..<buffer.count { #expect(StateRequest.decode(buffer.view.slice(0, length)) == nil) }
        for _ in 0..<2000 {
            var bytes = buffer.array
            bytes[random.below(bytes.count)] ^= 1 << UInt8(random.below(8))
            _ = bytes.withView { StateRequest.decode($0) }
        }
    }
}
