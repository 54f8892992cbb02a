/// a2.v1.Redis: any command that needs no connection of its own.
import A2Base
import A2RESP

public enum RedisService {
    public static let executePath = "/a2.v1.Redis/Execute"

    static let file = ProtoFile(
        path: "a2.proto", summary: "Redis commands. An error reply becomes the status of the call.", package: "a2.v1",
        service: "Redis", methods: [Method("Execute", plan: execute)],
        messages: [
            .init("ExecuteRequest", "repeated bytes arguments"),
            .init(
                "ExecuteResponse",
                oneof: (
                    "reply",
                    ["bytes bulk", "int64 integer", "string status", "bool nil", "Array array", "string error"]
                )), .init("Array", "repeated ExecuteResponse elements"),
        ])

    @Sendable private static func execute(_ request: ByteView, _ context: CallContext) throws(CallStatus) -> CallPlan {
        var queue = CommandQueue()
        queue.beginCommand(expectedBytes: request.count + 64)
        try forEachElement(ofField: 1, in: request, countMax: Limits.argumentsMax) { queue.append(word: $0) }
        guard queue.withFirst({ $0.count }) > 0 else { throw CallStatus(.invalidArgument, "the command is empty") }
        guard queue.withFirst(context.isSelfContained) else {
            throw CallStatus(.invalidArgument, "commands that block or change a connection are not available over gRPC")
        }
        return CallPlan(queue: queue) { replies, responses throws(CallStatus) in
            let reply = try replies[0].successful()
            responses.appendMessage { append(reply, to: &$0) }
            return nil
        }
    }

    /// Encodes a reply as the fields of an ExecuteResponse. Calls use RESP2, so the types of RESP3 do not occur.
    private static func append(_ reply: ReplyValue, to message: inout ByteBuffer) {
        switch reply {
        case .bulk(let bytes): message.append(field: 1, bytes: bytes)
        case .integer(let number): message.append(field: 2, integer: number, keepsDefault: true)
        case .simple(let text): message.append(field: 3, text: String(decoding: text, as: UTF8.self))
        case .array(let elements):
            message.append(field: 5) { array in
                for element in elements { array.append(field: 1) { append(element, to: &$0) } }
            }
        case .error(let text): message.append(field: 6, text: String(decoding: text, as: UTF8.self))
        default: message.append(field: 4, flag: true)
        }
    }

    /// For clients: writes an ExecuteResponse as the reply that it stands for.
    public static func write(response: ByteView, to reply: inout ReplyWriter, depth: Int = 0) throws(CallStatus) {
        var reader = ProtobufReader(response)
        guard depth < ReplyParser.depthMax, let field = try reader.next() else { throw .malformedMessage }
        switch field.number {
        case 1: reply.bulk(try field.bytes())
        case 2: reply.integer(try field.signed())
        case 3: reply.simple(try field.bytes())
        case 4: reply.null()
        case 5:
            let elements = try elements(ofField: 1, in: try field.bytes(), countMax: .max)
            reply.array(elements.count)
            for element in elements { try write(response: element, to: &reply, depth: depth + 1) }
        default: reply.error(try field.bytes())
        }
    }
}
