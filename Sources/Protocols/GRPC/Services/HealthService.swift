/// grpc.health.v1.Health, which load balancers and Kubernetes probe. It reports what /ready does.
import A2Base
import A2RESP

enum HealthService {
    private enum Serving: Int64 { case yes = 1, no, unknownService }

    static let file = ProtoFile(
        path: "grpc/health/v1/health.proto", summary: "readiness.", package: "grpc.health.v1", service: "Health",
        methods: [
            Method("Check", messages: "HealthCheck", isPublic: true, plan: check),
            Method("Watch", messages: "HealthCheck", .streamsResponses, isPublic: true) {
                request, _ throws(CallStatus) in
                watch(isKnown: try namesService(request), reported: nil)
            },
        ],
        messages: [
            .init("HealthCheckRequest", "string service"),
            .init(
                "HealthCheckResponse", "ServingStatus status",
                enumeration: ("ServingStatus", ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"])),
        ])

    /// Whether the request names a service of this server, or has the empty name, which means the whole server.
    private static func namesService(_ request: ByteView) throws(CallStatus) -> Bool {
        let name = try bytes(ofField: 1, in: request).string
        return name.isEmpty || ProtoFile.all.contains { $0.serviceName == name }
    }

    private static func serving(_ reply: ReplyValue) -> Serving { if case .error = reply { .no } else { .yes } }

    @Sendable private static func check(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        guard try namesService(request) else { throw CallStatus(.notFound, "unknown service") }
        return CallPlan([[word("A2.READY")]]) { replies, responses in
            responses.appendMessage { $0.append(field: 1, integer: serving(replies[0]).rawValue) }
            return nil
        }
    }

    private static func watch(isKnown: Bool, reported: Serving?) -> CallPlan {
        var plan = CallPlan(isKnown ? [[word("A2.READY")]] : []) { replies, responses in
            let now = replies.first.map(serving) ?? .unknownService
            if now != reported { responses.appendMessage { $0.append(field: 1, integer: now.rawValue) } }
            return watch(isKnown: isKnown, reported: now)
        }
        plan.delayMilliseconds = reported == nil ? 0 : 1000
        return plan
    }
}
