/// Messages as bytes: what is written reads back, and whatever else arrives ends in a failure, never in a trap.
import A2Base
import A2Simulator
import A2TestSupport
import Testing

@testable import A2PeerWire

/// Describes a message with the contents of its views instead of their addresses.
private func describe(_ message: LinkMessage) -> String {
    switch message {
    case .frames(let position, let frames): "frames \(position) \(frames.array)"
    case .publish(let channel, let payload): "publish \(channel) \(payload.array)"
    case .compressed(let body): "compressed \(body.array)"
    case .relay(.part(let origin, let number, let position, let frames)):
        "part \(origin) \(number) \(position) \(frames.array)"
    case .reads(let reports): "reads \(reports.array)"
    case .health(let report): "health \(report.array)"
    case .piece(let channel, let bytes): "piece \(channel) \(bytes.array)"
    case .stateRequest(let request, let partition, let body): "request \(request) \(partition) \(body.array)"
    case .state(let request, let partition, let isLast, let body):
        "state \(request) \(partition) \(isLast) \(body.array)"
    case .digestReply(let request, let body): "digests \(request) \(body.array)"
    case .keyStates(let request, let body): "states \(request) \(body.array)"
    case .keyStatesRequest(let request, let partition, let keys):
        "keys \(request) \(partition) \(keys.map { "\($0.database) \($0.name.array)" })"
    default: "\(message)"
    }
}

private enum Decoded: Equatable {
    case message(String, byteCount: Int)
    case incomplete
    case failure(MessageFailure)
}

private func decode(_ bytes: [UInt8], bytesMax: Int = MessageEnvelope.bytesMax) -> Decoded {
    bytes.withView { view in
        do throws(MessageFailure) {
            guard let (message, byteCount, _) = try LinkMessage.decode(view, bytesMax: bytesMax) else {
                return .incomplete
            }
            return .message(describe(message), byteCount: byteCount)
        } catch {
            return .failure(error)
        }
    }
}

private func again(_ bytes: [UInt8]) -> [UInt8]? {
    bytes.withView { view in
        guard let decoded = try? LinkMessage.decode(view, bytesMax: MessageEnvelope.bytesMax) else { return nil }
        var buffer = ByteBuffer()
        buffer.append(decoded.message)
        return buffer.array
    }
}

extension MessageMaker {
    /// One message of the kind, as bytes, and what it must read back as.
    fileprivate mutating func encode(_ kind: MessageKind) throws -> (bytes: [UInt8], text: String) {
        try make(kind) { message in
            #expect(message.kind == kind)
            var buffer = ByteBuffer(capacity: 16)
            buffer.append(message)
            return (buffer.array, describe(message))
        }
    }
}

@Suite struct MessageTests {
    @Test(
        "Every message reads back as it was written, whatever follows it", .longRunning, arguments: MessageKind.allCases
    )
    func roundTrip(_ kind: MessageKind) throws {
        var maker = MessageMaker(random: SeededRandom(seed: 1))
        for _ in 0..<300 {
            let (bytes, text) = try maker.encode(kind)
            #expect(decode(bytes) == .message(text, byteCount: bytes.count))
            #expect(decode(bytes + maker.bytes()) == .message(text, byteCount: bytes.count))
            #expect(bytes.withView { LinkMessage.byteCount($0) } == bytes.count)
        }
    }

    @Test("A message cut short is not all here, wherever it is cut", arguments: MessageKind.allCases)
    func truncation(_ kind: MessageKind) throws {
        var maker = MessageMaker(random: SeededRandom(seed: 2))
        for _ in 0..<30 {
            let (bytes, _) = try maker.encode(kind)
            for length in bytes.indices { #expect(decode(Array(bytes[..<length])) == .incomplete) }
        }
    }

    @Test("A flipped bit never goes unnoticed", arguments: MessageKind.allCases)
    func flips(_ kind: MessageKind) throws {
        var maker = MessageMaker(random: SeededRandom(seed: 3))
        let (bytes, _) = try maker.encode(kind)
        for index in bytes.indices {
            for bit in 0..<8 {
                var damaged = bytes
                damaged[index] ^= 1 << UInt8(bit)
                if case .message = decode(damaged + [UInt8](repeating: 7, count: 600)) {
                    Issue.record("bit \(bit) of byte \(index) of \(bytes) went unnoticed")
                }
            }
        }
    }

    @Test("Damage under a right checksum ends in a message or a failure", .longRunning, arguments: 1...8)
    func fuzz(_ seed: Int) throws {
        var maker = MessageMaker(random: SeededRandom(seed: UInt64(seed)))
        var taken = 0
        for _ in 0..<4000 {
            let kind = MessageKind.allCases[maker.random.below(MessageKind.allCases.count)]
            var content = Array(try maker.encode(kind).bytes.dropFirst(12))
            maker.damage(&content)
            if case .message(let text, _) = decode(MessageMaker.envelope(content)) {
                // An accepted message keeps its meaning when it is encoded again.
                let bytes = try #require(again(MessageMaker.envelope(content)), "seed \(seed): \(content)")
                #expect(decode(bytes) == .message(text, byteCount: bytes.count), "seed \(seed): \(content)")
                taken += 1
            }
        }
        #expect(taken > 100 && taken < 4000)
    }

    @Test("Noise of every type is never taken for more than it holds", arguments: MessageKind.allCases)
    func noise(_ kind: MessageKind) {
        var maker = MessageMaker(random: SeededRandom(seed: 9))
        for _ in 0..<2000 { _ = decode(MessageMaker.envelope([kind.rawValue] + maker.bytes(200))) }
        // Counts and lengths that the input does not hold.
        for count in 0..<40 {
            let content = [kind.rawValue] + [UInt8](repeating: 0xFF, count: count)
            _ = decode(MessageMaker.envelope(content))
            _ = decode(MessageMaker.envelope(content + [0x7F]))
        }
    }

    @Test("The limit is checked on the length alone, before the body arrives")
    func limit() throws {
        var buffer = ByteBuffer()
        buffer.append(.refuse(Refusal(.other, String(repeating: "x", count: 500))))
        let bytes = buffer.array
        #expect(decode(bytes, bytesMax: bytes.count - 12) == decode(bytes))
        #expect(
            decode(bytes, bytesMax: bytes.count - 13)
                == .failure(.tooLarge(length: bytes.count - 12, limit: bytes.count - 13)))
        let check = UInt32.max &* 0x9E37_79B1 ^ 0x6132_6C6B
        let huge: [UInt8] = [0xFF, 0xFF, 0xFF, 0xFF] + (0..<4).map { UInt8(truncatingIfNeeded: check >> ($0 * 8)) }
        // A single flipped bit in the length is detected at once, before the body arrives.
        #expect(decode([0xFF, 0xFF, 0xFE, 0xFF] + huge[4...]) == .failure(.checksum))
        #expect(decode(huge) == .failure(.tooLarge(length: 0xFFFF_FFFF, limit: MessageEnvelope.bytesMax)))
        #expect(decode([1, 0, 1]) == .incomplete)
    }

    @Test("A table has no more rows in a message than fit, however long they are")
    func longTable() throws {
        let text = String(repeating: "n", count: MessageEnvelope.nameBytesMax)
        let address = try PeerAddress(host: String(repeating: "h", count: PeerAddress.hostBytesMax), port: 1)
        let entries = (0...MemberTable.rowsPerMessageMax).map { number in
            MemberEntry(
                replica: Replica(node: 7), incarnation: UInt128(number), name: text, region: text,
                address: address, epoch: .max)
        }
        func decoded(_ entries: [MemberEntry]) -> Decoded {
            var buffer = ByteBuffer()
            buffer.append(.members(entries))
            return decode(buffer.array, bytesMax: MessageEnvelope.wholeBytesMax)
        }
        #expect(decoded(entries) == .failure(.malformed(.members)))
        guard case .message = decoded(Array(entries.dropLast())) else {
            Issue.record("refused")
            return
        }
    }

    @Test("A malformed message is rejected with its reason")
    func failures() {
        #expect(decode(MessageMaker.envelope([])) == .failure(.unknownType(0)))
        #expect(decode(MessageMaker.envelope([0])) == .failure(.unknownType(0)))
        #expect(decode(MessageMaker.envelope([200, 1, 2])) == .failure(.unknownType(200)))
        #expect(
            decode(MessageMaker.envelope([MessageKind.versionsRequest.rawValue, 0]))
                == .failure(.malformed(.versionsRequest)))
        // No replica has these names.
        for name: [UInt8] in [[0, 1], [1, 4]] {
            let probe = MessageMaker.envelope([MessageKind.probe.rawValue, 1] + name)
            #expect(decode(probe) == .failure(.malformed(.probe)))
        }
        #expect(decode([1, 0, 0, 0, 9, 9, 9, 9, 33]) == .failure(.checksum))
    }

    @Test("Text for the log loses its control characters and what is too long, between characters")
    func text() {
        let text = "a\nb\u{7F}c" + String(repeating: "語", count: 1000)
        var buffer = ByteBuffer()
        buffer.append(.refuse(Refusal(.busy, text)))
        let kept = "a b c" + String(repeating: "語", count: 339)
        #expect(
            decode(buffer.array) == .message("\(LinkMessage.refuse(Refusal(.busy, kept)))", byteCount: buffer.count))
        // The reader rejects control characters and invalid UTF-8 from a sender that does not sanitize its text.
        let refuse = MessageKind.refuse.rawValue
        #expect(decode(MessageMaker.envelope([refuse, 0, 1, 10])) == .failure(.malformed(.refuse)))
        #expect(decode(MessageMaker.envelope([refuse, 0, 1, 0xC3])) == .failure(.malformed(.refuse)))
        // An unknown code from a later version still decodes as a refusal with its text.
        let later = decode(MessageMaker.envelope([refuse, 250, 1, 65]))
        #expect(later == .message("\(LinkMessage.refuse(Refusal(.other, "A")))", byteCount: 16))
    }

    @Test("Bodies are appended where the message will be sent from")
    func streams() {
        var buffer = ByteBuffer(capacity: 16)
        buffer.append(.jumped(position: 5))
        let first = buffer.count
        let frames = buffer.beginFrames()
        for _ in 0..<100 { buffer.append("frame") }
        buffer.endFrames(frames, position: 77)
        let second = buffer.count
        let state = buffer.beginState(request: 300, partition: 255)
        buffer.append("records")
        buffer.endState(state, isLast: true)
        let third = buffer.count
        let keys = buffer.beginKeyStatesRequest(request: 3, partition: 4)
        buffer.appendKeyName(database: 15, ByteView("name"))
        buffer.endMessage(keys)
        let fourth = buffer.count
        let reply = buffer.beginReply(.keyStates, request: 9)
        buffer.append("body")
        buffer.endMessage(reply)
        let bytes = buffer.array
        let frameBytes = Array(repeating: Array("frame".utf8), count: 100).flatMap { $0 }
        #expect(decode(bytes) == .message("\(LinkMessage.jumped(position: 5))", byteCount: first))
        #expect(decode(Array(bytes[first...])) == .message("frames 77 \(frameBytes)", byteCount: second - first))
        let records = Array("records".utf8)
        #expect(decode(Array(bytes[second...])) == .message("state 300 255 true \(records)", byteCount: third - second))
        let name = "keys 3 4 \(["15 \(Array("name".utf8))"])"
        #expect(decode(Array(bytes[third...])) == .message(name, byteCount: fourth - third))
        let body = "states 9 \(Array("body".utf8))"
        #expect(decode(Array(bytes[fourth...])) == .message(body, byteCount: bytes.count - fourth))
    }

    @Test("Vectors read back only in their one order, partitions only where there are some")
    func canonical() {
        let stamps = [
            Stamp(tick: 9, replica: Replica(node: 1)),
            Stamp(tick: 5, replica: Replica(node: 2)),
        ]
        func message(_ stamps: [Stamp], partition: UInt64 = 7) -> [UInt8] {
            var buffer = ByteBuffer()
            buffer.append(MessageKind.versions.rawValue)
            buffer.append(UInt8(1))
            buffer.append(varint: 0)
            buffer.append(varint: 1)
            buffer.append(varint: partition)
            buffer.append(varint: stamps.count)
            for stamp in stamps { buffer.append(littleEndian: stamp.rawValue) }
            buffer.append(varint: 0)
            return MessageMaker.envelope(buffer.array)
        }
        let expected = LinkMessage.versions(
            VersionsReport(
                applied: [], partitions: [PartitionVersions(partition: 7, versions: VersionVector(stamps))]))
        #expect(decode(message(stamps)) == .message("\(expected)", byteCount: message(stamps).count))
        #expect(decode(message(stamps.reversed())) == .failure(.malformed(.versions)))
        #expect(decode(message([stamps[0], stamps[0]])) == .failure(.malformed(.versions)))
        #expect(decode(message([.zero])) == .failure(.malformed(.versions)))
        #expect(decode(message(stamps, partition: 256)) == .failure(.malformed(.versions)))
    }
}
