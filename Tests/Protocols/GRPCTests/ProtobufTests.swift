/// The protobuf reader and writer, and a fuzzer that feeds every method. A2_SECONDS and A2_SEED extend it.
import A2Base
import A2RESP
import A2TestSupport
import Testing

@testable import A2GRPC

@Suite struct ProtobufTests {
    @Test("A nested message has the right length", arguments: [0, 125, 126, 16380, 16381, 3 << 20])
    func nesting(count: Int) throws {
        let payload = [UInt8](repeating: 7, count: count)
        var buffer = ByteBuffer()
        buffer.appendMessage { $0.append(field: 300) { $0.append(field: 1, bytes: payload) } }
        let message = try #require(try CallMessage.first(in: buffer.view, bytesMax: .max))
        #expect(try bytes(ofField: 1, in: bytes(ofField: 300, in: message)).array == payload)
        withExtendedLifetime(buffer) {}
    }

    @Test("Unknown fields of every wire type are skipped, padding is accepted, and the last value counts")
    func tolerance() throws {
        let unknown: [UInt8] = [0x11, 1, 2, 3, 4, 5, 6, 7, 8, 0x1D, 1, 2, 3, 4, 0x23, 0x08, 9, 0x24, 0x2A, 1, 0]
        #expect(try ([0x08, 1] + unknown + [0x08, 0x85, 0x80, 0]).withView { try unsigned(ofField: 1, in: $0) } == 5)
    }

    @Test(
        "Damage is an error",
        arguments: [
            [0], [0x08], [0x08, 0x80], [0x0A, 0], [0x12, 2, 0], [0x0E], [0x14], [0x13], [0x13, 0x1C], [0x11, 0],
            [0x12] + Array(repeating: 0xFF, count: 9) + [1], Array(repeating: 0x13, count: 100_000),
        ] as [[UInt8]])
    func damage(message: [UInt8]) {
        #expect(throws: CallStatus.malformedMessage) { try message.withView { try unsigned(ofField: 1, in: $0) } }
    }

    private func appendFields(to message: inout ByteBuffer, _ random: inout SeededRandom, depth: Int) {
        for _ in 0..<random.below(5) {
            let number = 1 + random.below(7)
            switch random.below(depth < 3 ? 3 : 2) {
            case 0: message.append(field: number, integer: [1, 2, -1, .max, .min, 1 << 31][random.below(6)])
            case 1: message.append(field: number, bytes: (0..<random.below(4)).map { _ in UInt8(random.below(256)) })
            default: message.append(field: number) { appendFields(to: &$0, &random, depth: depth + 1) }
            }
        }
    }

    private func reply(_ random: inout SeededRandom, depth: Int = 0) -> ReplyValue {
        if depth < 3, random.below(2) == 0 {
            return .array((0..<random.below(5)).map { _ in reply(&random, depth: depth + 1) })
        }
        return [.null, .integer(.min), .bulk([255]), .error(Array("VERMISMATCH 1".utf8)), .error([])][random.below(5)]
    }

    @Test("No request and no reply traps, and every response can be read") func fuzz() throws {
        let seed = Search.fuzzerSeed()
        let deadline = Deadline(seconds: Search.seconds ?? 0)
        let methods = ProtoFile.all.flatMap(\.methods)
        let context = CallContext(nodeName: "n") { _ in true }
        var random = SeededRandom(seed: seed)
        var rounds = 0
        var answered = 0
        while rounds < 20_000 || !deadline.hasPassed {
            rounds += 1
            var built = ByteBuffer()
            var responses = ByteBuffer()
            appendFields(to: &built, &random, depth: 0)
            var request = built.array
            if !request.isEmpty, random.below(2) == 0 {
                request[random.below(request.count)] = UInt8(random.below(256))
            }
            if random.below(8) == 0 { request.removeLast(random.below(request.count + 1)) }
            let method = methods[random.below(methods.count)]
            guard let plan = try? request.withView({ try method.plan($0, context) }) else { continue }
            _ = try? plan.respond((0..<plan.commands.count).map { _ in reply(&random) }, &responses)
            while let response = try CallMessage.first(in: responses.view, bytesMax: .max) {
                #expect(throws: Never.self, "seed \(seed), round \(rounds)") { try unsigned(ofField: 99, in: response) }
                responses.consume(CallMessage.prefixBytes + response.count)
                answered += 1
            }
            #expect(responses.count == 0, "seed \(seed), round \(rounds)")
        }
        #expect(answered > 1000, "seed \(seed)")
    }
}
