/// Server reflection, by which tools such as grpcurl learn the services. Its two versions differ only in their names.
import A2Base

enum ReflectionService {
    static func file(_ version: String) -> ProtoFile {
        let questions = [
            "string file_by_filename = 3", "string file_containing_symbol",
            "ExtensionRequest file_containing_extension",
            "string all_extension_numbers_of_type", "string list_services",
        ]
        let answers = [
            "FileDescriptorResponse file_descriptor_response = 4",
            "ExtensionNumberResponse all_extension_numbers_response", "ListServiceResponse list_services_response",
            "ErrorResponse error_response",
        ]
        return ProtoFile(
            path: "grpc/reflection/\(version)/reflection.proto", summary: "the definitions of this server's services.",
            package: "grpc.reflection.\(version)", service: "ServerReflection",
            methods: [
                Method(
                    "ServerReflectionInfo", messages: "ServerReflection", .streamsBoth, isPublic: true, plan: reflect)
            ],
            messages: [
                .init("ServerReflectionRequest", "string host", oneof: ("message_request", questions)),
                .init("ExtensionRequest", "string containing_type", "int32 extension_number"),
                .init(
                    "ServerReflectionResponse", "string valid_host", "ServerReflectionRequest original_request",
                    oneof: ("message_response", answers)),
                .init("FileDescriptorResponse", "repeated bytes file_descriptor_proto"),
                .init("ExtensionNumberResponse", "string base_type_name", "repeated int32 extension_number"),
                .init("ListServiceResponse", "repeated ServiceResponse service"),
                .init("ServiceResponse", "string name"),
                .init("ErrorResponse", "int32 error_code", "string error_message"),
            ])
    }

    /// The encoded descriptor of each file. They are built once, because clients may request them without a password.
    private static let descriptors = ProtoFile.all.map { file in
        var descriptor = ByteBuffer()
        file.appendDescriptor(to: &descriptor)
        return (path: file.path, symbols: Set(file.symbols), bytes: descriptor.array)
    }

    @Sendable private static func reflect(_ request: ByteView, _: CallContext) throws(CallStatus) -> CallPlan {
        var reader = ProtobufReader(request)
        var question = (number: 0, name: "")
        while let field = try reader.next() {
            if 3...7 ~= field.number { question = (field.number, try field.bytes().string) }
        }
        guard question.number != 0 else { throw CallStatus(.invalidArgument, "the request asks nothing") }
        let original = request.array
        return CallPlan([]) { [question] _, responses in
            responses.appendMessage {
                $0.append(field: 2, bytes: original)
                answer(question.number, question.name, to: &$0)
            }
            return nil
        }
    }

    private static func answer(_ question: Int, _ name: String, to response: inout ByteBuffer) {
        let file = descriptors.first { question == 3 ? $0.path == name : $0.symbols.contains(name) }
        switch (question, file) {
        case (3...4, let file?): response.append(field: 4) { $0.append(field: 1, bytes: file.bytes) }
        case (6, .some): response.append(field: 5) { $0.append(field: 1, text: name) }
        case (7, _):
            response.append(field: 6) { list in
                for file in ProtoFile.all { list.append(field: 1) { $0.append(field: 1, text: file.serviceName) } }
            }
        default:
            response.append(field: 7) {
                $0.append(field: 1, integer: Int64(CallStatus.Code.notFound.rawValue))
                $0.append(field: 2, text: "not found")
            }
        }
    }
}
