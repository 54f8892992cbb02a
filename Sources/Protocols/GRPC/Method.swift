/// A gRPC method turns a request into commands, and their replies into responses. It runs nothing itself.
import A2Base
import A2RESP

public final class Method: Sendable {
    public enum Shape: Sendable {
        case unary, streamsResponses
        /// Each request gets its responses before the next one is read.
        case streamsBoth
    }

    public let name: String
    let request: String
    let response: String
    let shape: Shape
    /// The method needs no password, and may run only what the probes of the HTTP port run.
    let isPublic: Bool
    let plan: @Sendable (_ request: ByteView, CallContext) throws(CallStatus) -> CallPlan

    /// The messages are named after the method unless `messages` gives their common prefix.
    init(
        _ name: String, messages: String? = nil, _ shape: Shape = .unary, isPublic: Bool = false,
        plan: @escaping @Sendable (ByteView, CallContext) throws(CallStatus) -> CallPlan
    ) {
        request = (messages ?? name) + "Request"
        response = (messages ?? name) + "Response"
        self.name = name
        self.shape = shape
        self.isPublic = isPublic
        self.plan = plan
    }

    fileprivate static let all = ProtoFile.all.flatMap(\.methods)
    /// The request path of each method, in the order of `all`.
    private static let paths = ProtoFile.all.flatMap { file in
        file.methods.map { Array("/\(file.serviceName)/\($0.name)".utf8) }
    }

    private static let pathLengths = paths.map(\.count)

    public static func at(path: ByteView) -> MethodReference? {
        for (index, length) in pathLengths.enumerated() where length == path.count {
            guard paths[index].withView({ $0 == path }) else { continue }
            return MethodReference(index: index, shape: all[index].shape, isPublic: all[index].isPublic)
        }
        return nil
    }
}

/// Calls keep this instead of the method, because all threads would contend for that object's reference count.
public struct MethodReference {
    fileprivate let index: Int
    public let shape: Method.Shape
    public let isPublic: Bool

    public var requestBytesMax: Int { isPublic ? 4 << 10 : 4 << 20 }

    public func plan(_ request: ByteView, _ context: CallContext) throws(CallStatus) -> CallPlan {
        try Method.all[index].plan(request, context)
    }
}

/// The facts about the node that methods need.
public struct CallContext: Sendable {
    let nodeName: String
    /// Whether the command neither blocks nor depends on the state of a connection.
    let isSelfContained: @Sendable (CommandWords) -> Bool

    public init(nodeName: String, isSelfContained: @escaping @Sendable (CommandWords) -> Bool) {
        self.nodeName = nodeName
        self.isSelfContained = isSelfContained
    }
}

/// One step of a call.
public struct CallPlan {
    public typealias Responder = ([ReplyValue], _ responses: inout ByteBuffer) throws(CallStatus) -> CallPlan?

    /// If the first command fails, the others do not run: after a rejected MULTI they would run outside a transaction.
    public let commands: CommandQueue
    /// Whether a read of a strong key in these commands may return an older value.
    public var allowsStaleReads = false
    public var delayMilliseconds: Int64 = 0
    /// Takes the replies to `commands`, and appends the response messages. Returns the next step of a stream, or nil if
    /// there is none.
    public let respond: Responder

    init(queue: CommandQueue, respond: @escaping Responder) {
        commands = queue
        self.respond = respond
    }

    init(_ commands: [[[UInt8]]], respond: @escaping Responder) {
        self.init(queue: CommandQueue(commands), respond: respond)
    }
}

extension ReplyValue {
    /// The reply itself. Throws the corresponding status if it is an error reply.
    func successful() throws(CallStatus) -> ReplyValue {
        if case .error(let text) = self { throw CallStatus(errorReply: text) }
        return self
    }

    func asInteger() throws(CallStatus) -> Int64 {
        guard case .integer(let number) = try successful() else { throw .unexpectedReply }
        return number
    }

    func asBytes() throws(CallStatus) -> [UInt8] {
        guard case .bulk(let bytes) = try successful() else { throw .unexpectedReply }
        return bytes
    }

    func asArray(count: Int? = nil) throws(CallStatus) -> [ReplyValue] {
        guard case .array(let elements) = try successful(), elements.count == (count ?? elements.count) else {
            throw .unexpectedReply
        }
        return elements
    }
}

func word(_ text: StaticString) -> [UInt8] { ByteView(text).array }

func word(decimal number: Int64) -> [UInt8] {
    withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { digits in
        digits.baseAddress.map { Array(digits[..<writeDecimal(number, to: $0)]) } ?? []
    }
}

/// Rejects an empty key, because the earlier systems whose services a2 offers do not allow one.
func requireKey(_ key: ByteView) throws(CallStatus) -> ByteView {
    guard !key.isEmpty else { throw CallStatus(.invalidArgument, "the key is empty") }
    return key
}

/// The value of a bytes field; empty if it is absent. If the field occurs several times, the last occurrence wins, as
/// protobuf requires.
func bytes(ofField number: Int, in message: ByteView) throws(CallStatus) -> ByteView {
    var reader = ProtobufReader(message)
    var found = ByteView.empty
    while let field = try reader.next() { if field.number == number { found = try field.bytes() } }
    return found
}

func unsigned(ofField number: Int, in message: ByteView) throws(CallStatus) -> UInt64 {
    var reader = ProtobufReader(message)
    var found = UInt64(0)
    while let field = try reader.next() { if field.number == number { found = try field.unsigned() } }
    return found
}

/// Every occurrence of a repeated field.
func elements(ofField number: Int, in message: ByteView, countMax: Int) throws(CallStatus) -> [ByteView] {
    var found: [ByteView] = []
    try forEachElement(ofField: number, in: message, countMax: countMax) { found.append($0) }
    return found
}

func forEachElement(
    ofField number: Int, in message: ByteView, countMax: Int, _ body: (ByteView) -> Void
) throws(CallStatus) {
    var reader = ProtobufReader(message)
    var count = 0
    while let field = try reader.next() {
        guard field.number == number else { continue }
        guard count < countMax else { throw CallStatus(.resourceExhausted, "more than \(countMax) elements") }
        count += 1
        body(try field.bytes())
    }
}
