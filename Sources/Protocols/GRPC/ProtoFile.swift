/// The definition of one service. The same rows dispatch calls, print a .proto file and answer reflection.
import A2Base

public struct ProtoFile: Sendable {
    struct Message: Sendable {
        let name: String
        /// As in a .proto file: "repeated string keys". Numbers count up from 1, or from one that is given: "bool x = 4".
        let fields: [String]
        /// The fields of the oneof follow the others.
        var oneof: (name: String, fields: [String])?
        /// The enumeration's values count up from 0.
        var enumeration: (name: String, values: [String])?

        init(
            _ name: String, _ fields: String..., oneof: (String, [String])? = nil,
            enumeration: (String, [String])? = nil
        ) {
            self.name = name
            self.fields = fields
            self.oneof = oneof
            self.enumeration = enumeration
        }
    }

    private struct Field {
        let isRepeated: Bool
        let type: String
        let name: String
        let number: Int
        let isInOneof: Bool
    }

    public let path: String
    let summary: String
    let package: String
    let service: String
    let methods: [Method]
    let messages: [Message]

    /// The services that read and write data. The health and reflection services are left out, because every gRPC
    /// toolkit has their definitions.
    public static let served = [CounterService.file, KeyValueService.file, AtlasService.file, RedisService.file]
    static let all = served + [HealthService.file, ReflectionService.file("v1"), ReflectionService.file("v1alpha")]

    var serviceName: String { "\(package).\(service)" }

    /// The full names of everything that it defines.
    var symbols: [String] {
        [serviceName] + methods.map { "\(serviceName).\($0.name)" }
            + messages.flatMap { message in
                let members = Self.fields(of: message).map(\.name) + [message.enumeration?.name].compactMap { $0 }
                return ["\(package).\(message.name)"] + members.map { "\(package).\(message.name).\($0)" }
            }
    }

    private static func fields(of message: Message) -> [Field] {
        var number = 0
        return (message.fields + (message.oneof?.fields ?? [])).enumerated().map { index, text in
            let words = text.split(separator: " ").map(String.init)
            let first = words[0] == "repeated" ? 1 : 0
            number = words.last.flatMap { Int($0) } ?? number + 1
            return Field(
                isRepeated: first == 1, type: words[first], name: words[first + 1], number: number,
                isInOneof: index >= message.fields.count)
        }
    }

    // MARK: As text

    public var text: String {
        var text = "// \(path): \(summary)\nsyntax = \"proto3\";\n\npackage \(package);\n\nservice \(service) {\n"
        for method in methods {
            let request = (method.shape == .streamsBoth ? "stream " : "") + method.request
            let response = (method.shape == .unary ? "" : "stream ") + method.response
            text += "  rpc \(method.name)(\(request)) returns (\(response));\n"
        }
        return text + "}\n" + messages.map(Self.text).joined()
    }

    private static func text(of message: Message) -> String {
        func lines(inOneof: Bool) -> String {
            fields(of: message).filter { $0.isInOneof == inOneof }.map {
                "\(inOneof ? "    " : "  ")\($0.isRepeated ? "repeated " : "")\($0.type) \($0.name) = \($0.number);\n"
            }.joined()
        }
        var text = "\nmessage \(message.name) {\n"
        if let (name, values) = message.enumeration {
            text += "  enum \(name) {\n" + values.enumerated().map { "    \($1) = \($0);\n" }.joined() + "  }\n"
        }
        text += lines(inOneof: false)
        if let oneof = message.oneof { text += "  oneof \(oneof.name) {\n\(lines(inOneof: true))  }\n" }
        return text + "}\n"
    }

    // MARK: As a FileDescriptorProto

    func appendDescriptor(to file: inout ByteBuffer) {
        file.append(field: 1, text: path)
        file.append(field: 2, text: package)
        for message in messages { file.append(field: 4) { appendDescriptor(of: message, to: &$0) } }
        file.append(field: 6) { descriptor in
            descriptor.append(field: 1, text: service)
            for method in methods {
                descriptor.append(field: 2) {
                    $0.append(field: 1, text: method.name)
                    $0.append(field: 2, text: ".\(package).\(method.request)")
                    $0.append(field: 3, text: ".\(package).\(method.response)")
                    $0.append(field: 5, flag: method.shape == .streamsBoth)
                    $0.append(field: 6, flag: method.shape != .unary)
                }
            }
        }
        file.append(field: 12, text: "proto3")
    }

    private static let scalarTypes: [String: Int64] = [
        "int64": 3, "uint64": 4, "int32": 5, "bool": 8, "string": 9, "bytes": 12,
    ]

    private func appendDescriptor(of message: Message, to descriptor: inout ByteBuffer) {
        descriptor.append(field: 1, text: message.name)
        for field in Self.fields(of: message) {
            let scalar = Self.scalarTypes[field.type]
            let isEnum = field.type == message.enumeration?.name
            descriptor.append(field: 2) {
                $0.append(field: 1, text: field.name)
                $0.append(field: 3, integer: Int64(field.number))
                $0.append(field: 4, integer: field.isRepeated ? 3 : 1)
                $0.append(field: 5, integer: scalar ?? (isEnum ? 14 : 11))
                if scalar == nil {
                    $0.append(field: 6, text: ".\(package).\(isEnum ? message.name + "." : "")\(field.type)")
                }
                if field.isInOneof { $0.append(field: 9, integer: 0, keepsDefault: true) }
            }
        }
        if let (name, values) = message.enumeration {
            descriptor.append(field: 4) { enumeration in
                enumeration.append(field: 1, text: name)
                for (number, value) in values.enumerated() {
                    enumeration.append(field: 2) {
                        $0.append(field: 1, text: value)
                        $0.append(field: 2, integer: Int64(number), keepsDefault: true)
                    }
                }
            }
        }
        if let oneof = message.oneof { descriptor.append(field: 8) { $0.append(field: 1, text: oneof.name) } }
    }
}
