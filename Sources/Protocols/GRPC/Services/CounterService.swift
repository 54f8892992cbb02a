/// The service counter.v1.CounterService of a2db, an earlier system whose clients a2 serves.
import A2Base
import A2RESP

enum CounterService {
    static let file = ProtoFile(
        path: "counter.proto", summary: "counters, as in a2db. A missing key counts as 0.", package: "counter.v1",
        service: "CounterService",
        methods: [Method("IncrBy", plan: increment), Method("Get", plan: get), Method("MGet", plan: getMany)],
        messages: [
            .init("IncrByRequest", "string key", "uint64 amount"), .init("IncrByResponse", "int64 value"),
            .init("GetRequest", "string key"), .init("GetResponse", "int64 value"),
            .init("MGetRequest", "repeated string keys"), .init("MGetResponse", "repeated int64 values"),
        ])

    @Sendable private static func increment(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let key = try requireKey(bytes(ofField: 1, in: request))
        guard let amount = Int64(exactly: try unsigned(ofField: 2, in: request)) else {
            throw CallStatus(.outOfRange, "the amount does not fit a signed 64-bit counter")
        }
        return CallPlan(queue: word(decimal: amount).withView { CommandQueue("INCRBY", key, $0) }, respond: respond)
    }

    @Sendable private static func get(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        CallPlan(queue: CommandQueue("GET", try requireKey(bytes(ofField: 1, in: request))), respond: respond)
    }

    private static func respond(_ replies: [ReplyValue], _ responses: inout ByteBuffer) throws(CallStatus) -> CallPlan?
    {
        let value = try count(replies[0])
        responses.appendMessage { $0.append(field: 1, integer: value) }
        return nil
    }

    @Sendable private static func getMany(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let keys = try elements(ofField: 1, in: request, countMax: Limits.argumentsMax - 1).map(requireKey)
        return CallPlan(keys.isEmpty ? [] : [[word("MGET")] + keys.map(\.array)]) {
            replies, responses throws(CallStatus) in
            let values = try (replies.first?.asArray() ?? []).map(count)
            responses.appendMessage { response in
                response.append(field: 1) { for value in values { $0.append(varint: UInt64(bitPattern: value)) } }
            }
            return nil
        }
    }

    private static func count(_ reply: ReplyValue) throws(CallStatus) -> Int64 {
        switch reply {
        case .null: return 0
        case .bulk(let text):
            guard let number = text.withView({ $0.canonicalInteger }) else {
                throw CallStatus(.failedPrecondition, "the key holds a string that is not a counter")
            }
            return number
        default: return try reply.asInteger()
        }
    }
}
