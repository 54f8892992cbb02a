/// A parsed INFO reply: sections of fields.

public struct InfoText: Sendable, Equatable {
    public struct Field: Sendable, Equatable {
        public let name: String
        public let value: String
    }

    public struct Section: Sendable, Equatable {
        public let name: String
        public internal(set) var fields: [Field] = []

        /// The fields as a JSON object can hold them. The values of a repeated name, such as `module`, share one field.
        public var distinctFields: [Field] {
            let values = Dictionary(grouping: fields, by: \.name)
            var seen: Set<String> = []
            return fields.filter { seen.insert($0.name).inserted }.map { field in
                Field(name: field.name, value: values[field.name, default: []].map(\.value).joined(separator: ";"))
            }
        }
    }

    public private(set) var sections: [Section] = []

    public init(_ text: String) {
        for line in text.split(whereSeparator: { $0.isNewline }) {
            if line.hasPrefix("#") {
                sections.append(Section(name: String(line.dropFirst().drop { $0 == " " })))
                continue
            }
            guard let colon = line.firstIndex(of: ":") else { continue }
            if sections.isEmpty { sections.append(Section(name: "")) }
            sections[sections.count - 1].fields.append(
                Field(name: String(line[..<colon]), value: String(line[line.index(after: colon)...])))
        }
    }

    /// The fields of all sections by name. Several times faster than `init`, for those who poll many nodes.
    public static func fields(in bytes: [UInt8], sanitizing sanitize: (String) -> String) -> [String: String] {
        var fields = [String: String](minimumCapacity: 256)
        bytes.withUnsafeBufferPointer { buffer in
            guard let text = buffer.baseAddress else { return }
            func string(_ start: Int, _ end: Int) -> String {
                String(decoding: UnsafeBufferPointer(start: text + start, count: end - start), as: UTF8.self)
            }
            let count = buffer.count
            var start = 0
            while start < count {
                var end = start
                var colon = -1
                var isPrintable = true
                while end < count, text[end] != 0x0A, text[end] != 0x0D {
                    if colon < 0, text[end] == 0x3A { colon = end }
                    if text[end] < 0x20 || text[end] > 0x7E { isPrintable = false }
                    end += 1
                }
                if colon >= 0, text[start] != 0x23 {
                    let value = string(colon + 1, end)
                    fields[string(start, colon)] = isPrintable ? value : sanitize(value)
                }
                start = end + 1
            }
        }
        return fields
    }

    /// The value of a field, whichever section it is in.
    public subscript(field: String) -> String? {
        for section in sections {
            if let found = section.fields.first(where: { $0.name == field }) { return found.value }
        }
        return nil
    }

    public func integer(_ field: String) -> Int64? { self[field].flatMap { Int64($0) } }

    public func section(_ name: String) -> Section? {
        sections.first { $0.name.lowercased() == name.lowercased() }
    }

    /// Splits "keys=1,expires=0", the format of keyspace and commandstats lines.
    public static func parts(of value: String) -> [Field] {
        value.split(separator: ",").compactMap { part in
            let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            return sides.count == 2 ? Field(name: String(sides[0]), value: String(sides[1])) : nil
        }
    }
}
