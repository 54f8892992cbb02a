/// Reads the keys of a configuration file in YAML, with libyaml.
///
/// Scalars stay text, which each option parses as it does a flag. So `no` is not a boolean, and `0123` is not a number.
import A2Base
import A2CYAML
import A2Options

final class YAMLReader {
    private struct Event {
        let type: yaml_event_type_t
        let line: Int
        let column: Int
        var scalar = JSONValue.null
    }

    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let path: String
    private var members: [ConfigurationMember] = []
    private var anchors: [String: JSONValue] = [:]

    private init(path: String) {
        self.path = path
        precondition(yaml_parser_initialize(parser) == 1, "no memory for a YAML parser")
    }

    deinit {
        yaml_parser_delete(parser)
        parser.deallocate()
    }

    @Sendable
    static func members(of text: String, path: String) throws(SettingsError) -> [ConfigurationMember] {
        try Array(text.utf8).withView { (bytes) throws(SettingsError) in
            let reader = YAMLReader(path: path)
            yaml_parser_set_input_string(reader.parser, bytes.start, bytes.count)
            try reader.readStream()
            return reader.members
        }
    }

    private func readStream() throws(SettingsError) {
        _ = try next()
        guard try next().type == YAML_DOCUMENT_START_EVENT else { return }
        let top = try next()
        if top.type == YAML_MAPPING_START_EVENT {
            try readTable([])
        } else if top.type != YAML_SCALAR_EVENT || top.scalar != .null {
            throw failure("expected keys with values", at: top)
        }
        _ = try next()
        let last = try next()
        guard last.type == YAML_STREAM_END_EVENT else { throw failure("expected only one document", at: last) }
    }

    private func readTable(_ table: [String]) throws(SettingsError) {
        var names: Set<String> = []
        while case let key = try next(), key.type != YAML_MAPPING_END_EVENT {
            guard let name = key.scalar.string else { throw failure("expected a key", at: key) }
            let keys = table + [name]
            guard names.insert(name).inserted else {
                throw failure("'\(keys.joined(separator: "."))' is set twice", at: key)
            }
            guard keys.count <= TextScanner.depthMax else { throw failure("nested too deeply", at: key) }
            let value = try next()
            if value.type == YAML_MAPPING_START_EVENT {
                try readTable(keys)
            } else {
                let read = value.type == YAML_SEQUENCE_START_EVENT ? try readList() : value.scalar
                members.append(ConfigurationMember(keys, read, line: key.line, column: key.column))
            }
        }
    }

    private func readList() throws(SettingsError) -> JSONValue {
        var elements: [JSONValue] = []
        while case let element = try next(), element.type != YAML_SEQUENCE_END_EVENT {
            guard element.scalar != .null else { throw failure("expected texts or numbers in the list", at: element) }
            elements.append(element.scalar)
        }
        return .list(elements)
    }

    private func next() throws(SettingsError) -> Event {
        var raw = yaml_event_t()
        guard yaml_parser_parse(parser, &raw) == 1 else {
            let mark = parser.pointee.problem_mark
            let problem = parser.pointee.problem.map { String(cString: $0) } ?? "invalid YAML"
            throw SettingsError(place: "\(path):\(mark.line + 1):\(mark.column + 1)", message: problem)
        }
        defer { yaml_event_delete(&raw) }
        var event = Event(type: raw.type, line: raw.start_mark.line + 1, column: raw.start_mark.column + 1)
        if raw.type == YAML_SCALAR_EVENT {
            let scalar = raw.data.scalar
            let text = String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
            let isNull = scalar.style == YAML_PLAIN_SCALAR_STYLE && ["", "~", "null"].contains(text.lowercased())
            event.scalar = isNull ? .null : .text(text)
            if let anchor = scalar.anchor { anchors[String(cString: anchor)] = event.scalar }
        } else if raw.type == YAML_ALIAS_EVENT {
            guard let value = anchors[String(cString: raw.data.alias.anchor)] else {
                throw failure("an alias must refer to a single value above it", at: event)
            }
            event.scalar = value
        }
        return event
    }

    private func failure(_ message: String, at event: Event) -> SettingsError {
        SettingsError(place: "\(path):\(event.line):\(event.column)", message: message)
    }
}
