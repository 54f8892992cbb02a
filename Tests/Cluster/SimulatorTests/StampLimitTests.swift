/// Stamps of a peer that lie decades ahead: no clock here follows them, wherever in a message they are, and no other
/// peer receives them.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

@Suite struct StampLimitTests {
    private static let peer = Replica(node: 2)

    /// A stamp of this node in the year 2060.
    private static func far(_ node: UInt8) -> Stamp {
        let milliseconds = UInt64(2_839_800_000_000 - Stamp.epochMilliseconds)
        return Stamp(tick: milliseconds << Stamp.counterBits, replica: Replica(node: node))
    }

    private static let fences = [1, 2, 3].map { AppliedFence(Replica(node: $0), tick: far($0).tick) }

    /// Checks that no clock or fence of the node has followed the far stamps, and that the node announces no such
    /// stamp.
    private func check(_ desk: Desk, _ to: Int, _ location: SourceLocation = #_sourceLocation) throws {
        for _ in 0..<4 { desk.pass(600) }
        let limit = desk.now + desk.node.settings.timing.clockLeadMilliseconds + 1000
        let latest = (0..<Slots.partitionCount).map { desk.node.core.partition($0).pointee.momentMilliseconds }.max()
        #expect((latest ?? 0) <= limit, "a clock has followed", sourceLocation: location)
        let said = try desk.heard(to) { message -> [Stamp]? in
            switch message {
            case .heartbeat(let heartbeat):
                heartbeat.applied.map { Stamp(tick: $0.tick, replica: $0.replica) } + [heartbeat.cut]
            case .members(let entries): entries.map(\.cut)
            case .versions(let report): report.applied.map { Stamp(tick: $0.tick, replica: $0.replica) }
            default: nil
            }
        }
        #expect(said.joined().allSatisfy { $0.unixMilliseconds <= limit }, "it is told on", sourceLocation: location)
        let reply = desk.node.core.run(["SET", "k", "v"].map { Array($0.utf8) })
        #expect(reply == .simple(Array("OK".utf8)), "\(reply)", sourceLocation: location)
        let written = desk.node.core.partition(Slots.partition("k")).pointee.versions[desk.node.replica]
        #expect(written.unixMilliseconds <= limit, sourceLocation: location)
    }

    @Test("Fences and cuts of versions, heartbeats and membership rows", arguments: 0..<4)
    func promises(_ number: Int) throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        let message: LinkMessage
        switch number {
        case 0: message = .versions(VersionsReport(applied: Self.fences, partitions: []))
        case 1:
            message = .heartbeat(
                Heartbeat(
                    fenceTick: Self.far(2).tick, unixMilliseconds: desk.now, applied: Self.fences,
                    cut: Self.far(2).asCut, counted: [desk.node.replica, Self.peer]))
        case 2:
            // A fence of the replica id that this node may switch to next.
            let fence = AppliedFence(Replica(rawValue: 257), tick: Self.far(1).tick)
            message = .heartbeat(Heartbeat(unixMilliseconds: desk.now, applied: [fence]))
        default:
            var gone = MemberEntry(desk.peer, status: .expelled)
            gone.replica = Replica(node: 3)
            gone.node = 3
            gone.cut = Self.far(3)
            message = .members([gone])
        }
        desk.say(message, from)
        try check(desk, to)
        #expect(desk.lines.contains { $0.contains("seconds ahead of this node's clock") }, "\(desk.lines)")
    }

    @Test("States of single keys, and of partitions, whatever in them lies ahead", arguments: 0..<6)
    func states(_ number: Int) throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        var body = ByteBuffer()
        if number == 0 {
            let mark = body.beginReply(.keyStates, request: 1)
            body.append(varint: Slots.partition("k"))
            body.append(StateExport.version)
            body.append(littleEndian: UInt64(0))
            StateEntry.plain(entry(Self.far(2))).encode(to: &body)
            body.endMessage(mark)
            desk.network.receive(link: from, &body, desk.moment)
            return try check(desk, to)
        }
        // The peer has something new, and is asked for it.
        let news = Stamp(tick: desk.now(minus: 10).tick, replica: Self.peer)
        let partition = Slots.partition("k")
        desk.say(.jumped(position: 8), from)
        desk.say(
            .versions(
                VersionsReport(
                    applied: [], partitions: [PartitionVersions(partition: partition, versions: VersionVector([news]))])
            ),
            from)
        desk.turn()
        let requests = try desk.heard(from) { message in
            if case .stateRequest(let request, _, _) = message { request } else { nil }
        }
        var head = StateHead()
        head.context.versions = VersionVector([news])
        switch number {
        case 1: head.context.fences = VersionVector([Self.far(1)])
        case 2: head.cut = Self.far(3)
        case 3: head.chains = [(replica: Self.peer, versions: VersionVector([Self.far(1)]))]
        case 4: head.context.settleCut = Self.far(3)
        default: break
        }
        head.encode(to: &body)
        let fences = number == 5 ? VersionVector([Self.far(1)]) : VersionVector()
        StateExport.beginSlice(versions: VersionVector([news]), fences: fences, settleCut: .zero, into: &body)
        StateEntry.plain(entry(news)).encode(to: &body)
        StateExport.endSlice(into: &body)
        StateExport.endState(into: &body)
        desk.say(
            .state(request: try #require(requests.first), partition: partition, isLast: true, body: body.view), from)
        #expect(desk.node.versions(partition)[Self.peer].isZero, "it was joined")
        #expect(desk.node.report.statesJoined == 0)
        try check(desk, to)
    }

    private func entry(_ stamp: Stamp) -> PlainEntry {
        var entry = PlainEntry()
        entry.place = CellPlace(database: 0, key: ByteView("k"))
        entry.value = ByteView("theirs")
        entry.stamp = stamp
        return entry
    }

    /// Such a stamp may come from the node's disk, or from a clock that was wrong for a moment.
    @Test("A node that would write decades ahead takes no writes, and names the remedy")
    func ownStamps() throws {
        let desk = try Desk()
        let (from, _) = try desk.becomeWritable()
        #expect(desk.node.core.node.writeGate == nil)
        desk.node.core.partition(3).pointee.causal.raiseFence(tick: Self.far(1).tick)
        for _ in 0..<3 {
            desk.say(.heartbeat(Heartbeat(unixMilliseconds: desk.now)), from)
            desk.pass(600)
        }
        let text = desk.node.core.node.writeGate?.text ?? ""
        #expect(text.hasPrefix("MISCONF this node has used or reserved timestamps"), "\(text)")
        #expect(text.hasSuffix("see Clocks in a2-replication(7)"), "\(text)")
    }

    @Test(
        "A frame that depends on what is still to be written, or removes it, ends the link", arguments: [true, false])
    func frames(isDependency: Bool) throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        var records = ByteBuffer()
        if isDependency {
            RecordCodec.appendClearDatabase(database: 0, to: &records)
        } else {
            var record = PlainRecord(CellPlace(database: 0, key: ByteView("k")))
            record.clears = true
            let hasRoom = record.reset(Self.far(1), sum: 1)
            #expect(hasRoom)
            record.append(to: &records)
        }
        let stamp = Stamp(tick: desk.now(minus: 10).tick, replica: Self.peer)
        var frame = ByteBuffer()
        // The frame is encoded by hand, because the codec never produces such a frame.
        var content = ByteBuffer()
        content.append(UInt8(1 | 4 | 32 | (isDependency ? 1 << 6 : 0)))
        content.append(UInt8(Slots.partition("k")))
        content.append(littleEndian: stamp.rawValue)
        content.append(varint: 0)
        if isDependency { content.append(varint: stamp.rawValue &- Self.far(1).rawValue) }
        content.append(records.view)
        frame.append(littleEndian: UInt32(content.count) | UInt32(FrameCodec.version) << 24)
        frame.append(littleEndian: crc32c(content.view))
        frame.append(content.view)
        desk.say(.frames(position: 100, frames: frame.view), from)
        desk.turn()
        #expect(desk.lines.contains { $0.contains("closing the link") }, "\(desk.lines)")
        #expect(desk.node.versions(Slots.partition("k"))[Self.peer].isZero)
        try check(desk, to)
    }
}
