/// The service kv.KeyValue of a3.store, an earlier system whose clients a2 serves. The methods between that system's
/// own nodes are left out.
import A2Base
import A2RESP

enum KeyValueService {
    static let file = ProtoFile(
        path: "kv.proto", summary: "strings, as in a3.store. The node's clock decides which write is the latest.",
        package: "kv", service: "KeyValue", methods: [Method("Put", plan: put), Method("Get", plan: get)],
        messages: [
            .init("PutRequest", "string key", "string value", "int64 modified_at"),
            .init("PutResponse", "bool ok", "string message"), .init("GetRequest", "string key"),
            .init("GetResponse", "string value", "bool found", "int64 modified_at", "string own_id"),
        ])

    @Sendable private static func put(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let key = try bytes(ofField: 1, in: request)
        let value = try bytes(ofField: 2, in: request)
        guard String(validating: value.raw, as: UTF8.self) != nil else { throw .malformedMessage }
        return CallPlan(queue: CommandQueue("SET", try requireKey(key), value)) {
            replies, responses throws(CallStatus) in
            _ = try replies[0].successful()
            responses.appendMessage {
                $0.append(field: 1, flag: true)
                $0.append(field: 2, bytes: ByteView("stored"))
            }
            return nil
        }
    }

    @Sendable private static func get(_ request: ByteView, _ context: CallContext) throws(CallStatus) -> CallPlan {
        CallPlan(queue: CommandQueue("A2.GETMTIME", try requireKey(bytes(ofField: 1, in: request)))) {
            replies, responses throws(CallStatus) in
            let found = replies[0] == .null ? nil : try replies[0].asArray(count: 2)
            let value = try found?[0].asBytes() ?? []
            let milliseconds = try found?[1].asInteger() ?? 0
            guard String(validating: value, as: UTF8.self) != nil else {
                throw CallStatus(.failedPrecondition, "the value is not UTF-8: read it with a2.v1.Redis/Execute")
            }
            responses.appendMessage {
                $0.append(field: 1, bytes: value)
                $0.append(field: 2, flag: found != nil)
                $0.append(field: 3, integer: milliseconds / 1000)
                $0.append(field: 4, text: context.nodeName)
            }
            return nil
        }
    }
}
