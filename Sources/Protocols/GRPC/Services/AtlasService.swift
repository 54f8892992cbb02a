/// The service atlas.AtlasDB of Atlas, an earlier system whose clients a2 serves. It runs on strong keyspaces, and
/// refuses other keys, which have no versions.
import A2Base
import A2RESP

enum AtlasService {
    static let file = ProtoFile(
        path: "atlas.proto", summary: "versioned keys of a strong keyspace, as in Atlas.", package: "atlas",
        service: "AtlasDB",
        methods: [
            Method("Get", plan: get), Method("Put", plan: put), Method("Delete", plan: delete),
            Method("Scan", .streamsResponses, plan: scan), Method("Batch", plan: batch),
        ],
        messages: [
            .init("GetRequest", "string key", "bool consistent_read"),
            .init("GetResponse", "bytes value", "bool found", "int64 version"),
            .init("PutRequest", "string key", "bytes value", "int64 expected_version"),
            .init("PutResponse", "bool success", "int64 version", "string error"),
            .init("DeleteRequest", "string key", "int64 expected_version"),
            .init("DeleteResponse", "bool success", "string error"),
            .init("ScanRequest", "string start_key", "string end_key", "int32 limit", "bool reverse"),
            .init("ScanResponse", "string key", "bytes value", "int64 version"),
            .init(
                "Operation", "Type type", "string key", "bytes value", "int64 expected_version",
                enumeration: ("Type", ["GET", "PUT", "DELETE"])),
            .init("OperationResult", "bool success", "bytes value", "int64 version", "string error"),
            .init("BatchRequest", "repeated Operation operations"),
            .init("BatchResponse", "repeated OperationResult results"),
        ])

    private static let scanLimitDefault: Int64 = 100
    /// The most keys in one page of a Scan. Each page is one linearizable read, and is sent before the next one is
    /// read.
    private static let scanPageKeysMax: Int64 = 100
    private static let operationsMax = 10_000

    /// The reply to a read, a write or a deletion.
    private struct Outcome {
        var value: [UInt8]?
        var version: Int64 = 0
        /// The error of a failed condition. It is reported in the response, and does not fail the call.
        var error: String?

        init(error: String) { self.error = error }

        init(_ reply: ReplyValue) throws(CallStatus) {
            switch reply {
            case .null, .nullArray: break
            case .integer(let number): version = number
            case .error(let text) where text.starts(with: "VERMISMATCH ".utf8):
                version = text.withView { $0.dropFirst(12).canonicalInteger } ?? 0
                error = "version mismatch: the current version is \(version)"
            default:
                let parts = try reply.asArray(count: 2)
                value = try parts[0].asBytes()
                version = try parts[1].asInteger()
            }
        }
    }

    /// The IFVER arguments for the expected version in this field. Empty for version 0, which in Atlas means that there
    /// is no condition.
    private static func condition(field: Int, in message: ByteView) throws(CallStatus) -> [[UInt8]] {
        let version = Int64(bitPattern: try unsigned(ofField: field, in: message))
        guard version >= 0 else { throw CallStatus(.invalidArgument, "expected_version is negative") }
        return version == 0 ? [] : [word("IFVER"), word(decimal: version)]
    }

    @Sendable private static func get(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        var plan = CallPlan(queue: CommandQueue("A2.GET", try requireKey(bytes(ofField: 1, in: request)))) {
            replies, responses throws(CallStatus) in
            let outcome = try Outcome(replies[0])
            responses.appendMessage {
                $0.append(field: 1, bytes: outcome.value ?? [])
                $0.append(field: 2, flag: outcome.value != nil)
                $0.append(field: 3, integer: outcome.version)
            }
            return nil
        }
        plan.allowsStaleReads = try unsigned(ofField: 2, in: request) == 0
        return plan
    }

    @Sendable private static func put(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let key = try requireKey(bytes(ofField: 1, in: request))
        let value = try bytes(ofField: 2, in: request)
        return CallPlan([[word("A2.SET"), key.array, value.array] + (try condition(field: 3, in: request))]) {
            replies, responses throws(CallStatus) in
            let outcome = try Outcome(replies[0])
            responses.appendMessage {
                $0.append(field: 1, flag: outcome.error == nil)
                $0.append(field: 2, integer: outcome.version)
                if let error = outcome.error { $0.append(field: 3, text: error) }
            }
            return nil
        }
    }

    @Sendable private static func delete(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let key = try requireKey(bytes(ofField: 1, in: request))
        return CallPlan([[word("A2.DEL"), key.array] + (try condition(field: 2, in: request))]) {
            replies, responses throws(CallStatus) in
            let error = try Outcome(replies[0]).error
            responses.appendMessage {
                if let error { $0.append(field: 2, text: error) } else { $0.append(field: 1, flag: true) }
            }
            return nil
        }
    }

    // MARK: Scan

    @Sendable private static func scan(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let limit = Int64(Int32(truncatingIfNeeded: try unsigned(ofField: 3, in: request)))
        let keyCountMax = limit > 0 ? limit : scanLimitDefault
        let start = try bytes(ofField: 1, in: request).array
        let end = try bytes(ofField: 2, in: request).array
        guard try unsigned(ofField: 4, in: request) != 0 else {
            return page(from: start, to: end, keysLeft: keyCountMax, isReversed: false)
        }
        // Atlas descends from start_key to end_key and includes both. A2.SCAN excludes its upper bound.
        return page(from: end, to: start.isEmpty ? [] : start + [0], keysLeft: keyCountMax, isReversed: true)
    }

    private static func page(from start: [UInt8], to end: [UInt8], keysLeft: Int64, isReversed: Bool) -> CallPlan {
        let command = [word("A2.SCAN"), start, end, word("LIMIT"), word(decimal: min(keysLeft, scanPageKeysMax))]
        return CallPlan([command + (isReversed ? [word("REV")] : [])]) { replies, responses throws(CallStatus) in
            let parts = try replies[0].asArray(count: 2)
            var keysLeft = keysLeft
            for entry in try parts[0].asArray() {
                let fields = try entry.asArray(count: 4)
                // Skip collections, which Atlas does not have.
                if fields[3] == .null { continue }
                let key = try fields[0].asBytes()
                let version = try fields[2].asInteger()
                let value = try fields[3].asBytes()
                responses.appendMessage {
                    $0.append(field: 1, bytes: key)
                    $0.append(field: 2, bytes: value)
                    $0.append(field: 3, integer: version)
                }
                keysLeft -= 1
            }
            // An empty `next` cannot bound the next page, because an empty end means no bound.
            guard keysLeft > 0, case .bulk(let next) = parts[1], !next.isEmpty else { return nil }
            return page(
                from: isReversed ? start : next, to: isReversed ? next : end, keysLeft: keysLeft, isReversed: isReversed
            )
        }
    }

    // MARK: Batch

    private static func command(for operation: ByteView) throws(CallStatus) -> [[UInt8]] {
        let key = try requireKey(bytes(ofField: 2, in: operation)).array
        let condition = try condition(field: 4, in: operation)
        switch try unsigned(ofField: 1, in: operation) {
        case 0: return [word("A2.GET"), key]
        case 1: return [word("A2.SET"), key, try bytes(ofField: 3, in: operation).array] + condition
        case 2: return [word("A2.DEL"), key] + condition
        default: throw CallStatus(.invalidArgument, "unknown type of operation")
        }
    }

    @Sendable private static func batch(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        let commands = try elements(ofField: 1, in: request, countMax: operationsMax).map(command)
        let deletes = commands.map { $0[0] == word("A2.DEL") }
        return CallPlan(commands.isEmpty ? [] : [[word("MULTI")]] + commands + [[word("EXEC")]]) {
            replies, responses throws(CallStatus) in
            for reply in replies.dropLast() { _ = try reply.successful() }
            let outcomes =
                try replies.last.map { (reply) throws(CallStatus) in try results(reply, deletes.count) } ?? []
            responses.appendMessage { response in
                for (outcome, isDeletion) in zip(outcomes, deletes) {
                    response.append(field: 1) {
                        $0.append(field: 1, flag: outcome.error == nil)
                        if let value = outcome.value { $0.append(field: 2, bytes: value) }
                        if !isDeletion { $0.append(field: 3, integer: outcome.version) }
                        if let error = outcome.error { $0.append(field: 4, text: error) }
                    }
                }
            }
            return nil
        }
    }

    private static func results(_ reply: ReplyValue, _ count: Int) throws(CallStatus) -> [Outcome] {
        if case .error = reply, try Outcome(reply).error != nil {
            return Array(repeating: Outcome(error: "version mismatch: no operation was applied"), count: count)
        }
        return try reply.asArray(count: count).map { (reply) throws(CallStatus) in
            // Report WRONGTYPE as this operation's result. The batch's other operations have been applied, so the call
            // must not fail.
            guard case .error(let text) = reply, text.starts(with: "WRONGTYPE".utf8) else { return try Outcome(reply) }
            return Outcome(error: String(decoding: text, as: UTF8.self))
        }
    }
}
