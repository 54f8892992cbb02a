/// A key reduced to what a2 and Redis must agree on, whatever the encoding or the order in which each stores it.
import A2Base
import A2CRDT
import A2JSON
import A2RDB

public struct ComparedValue: Equatable {
    private let fingerprint: UInt128
    public let type: ValueType
    public let deadline: Int64?
    /// The key's elements, kept only when the option --values asks to show them.
    public let elements: [[[UInt8]]]

    /// False for Redis before 7.0 and for KeyDB, which report and replicate a TTL instead of a deadline.
    public var hasExactDeadline = true

    private static let deadlineToleranceMilliseconds: UInt = 1000

    public static func == (left: ComparedValue, right: ComparedValue) -> Bool {
        guard left.fingerprint == right.fingerprint else { return false }
        guard !left.hasExactDeadline || !right.hasExactDeadline, let one = left.deadline, let other = right.deadline
        else { return left.deadline == right.deadline }
        return max(one, 0).distance(to: max(other, 0)).magnitude <= deadlineToleranceMilliseconds
    }

    /// Nil if the key, or every field of it, has expired by `now`. `isShown` keeps the `elements`.
    public init?(_ key: VisibleKey, at now: Int64, isShown: Bool) {
        guard (key.deadline ?? .max) > now else { return nil }
        var (type, parts): (ValueType, [[UInt8]])
        switch key.value {
        case .string(let bytes):
            type = .string
            parts = [Self.canonical(string: bytes)]
        // Redis has the remaining amount of a quota as a string.
        case .collection(.quota, let image):
            type = .string
            parts = image.suffix(1)
        // Compare documents in a canonical form, because Redis reorders the members of an object when it removes one.
        case .collection(.json, let texts):
            type = .json
            parts = texts.map(Self.canonical(document:))
        case .collection(let found, let elements):
            type = found
            parts = elements
        }
        var elements: [[[UInt8]]] = type == .stream ? Self.elements(ofStream: parts) : []
        if type != .stream {
            let width = type.hasPairs ? 2 : 1
            elements = stride(from: 0, to: parts.count, by: width).map { Array(parts[$0..<$0 + width]) }
        }
        if type == .sortedSet {
            // Adding zero turns -0 into 0.
            elements = elements.map { [$0[0], Array("\(($0[1].withView { Double(text: $0) } ?? 0) + 0)".utf8)] }
        }
        if type == .hash {
            elements = elements.filter { (key.fieldDeadlines[$0[0]] ?? .max) > now }
            elements = elements.map { $0 + (key.fieldDeadlines[$0[0]].map { [Array("until \($0)".utf8)] } ?? []) }
        }
        if elements.isEmpty { return nil }
        if type != .list { elements.sort { $0[0].lexicographicallyPrecedes($1[0]) } }
        var sum = Fingerprint(key: (UInt64(type.rawValue), 0))
        for element in elements {
            sum.combine(UInt64(element.count))
            for part in element {
                sum.combine(UInt64(part.count))
                part.withView { sum.combine($0) }
            }
        }
        fingerprint = sum.finish()
        self.type = type
        deadline = key.deadline
        self.elements = isShown ? elements : []
    }

    private static func canonical(document text: [UInt8]) -> [UInt8] {
        let sorted = text.withView { try? ParsedValue(text: $0) }?.withValue(\.withSortedMembers)
        return sorted?.withView { PackedValue($0).text } ?? text
    }

    /// The string itself, or for a HyperLogLog its dense form, because equal HyperLogLogs can differ in their encoding
    /// and their cached count.
    private static func canonical(string bytes: [UInt8]) -> [UInt8] {
        bytes.withView { HyperLogLog.form(of: $0) != nil && HyperLogLog.forEachRun($0) { _, _, _ in } }
            ? HyperLogLog.dense(bytes) : bytes
    }

    /// A stream's entries, its last id, and each group's position and pending entries. The cells are written in the RDB
    /// format and read again, which merges the cells that several regions have written.
    public static func elements(ofStream cells: [[UInt8]]) -> [[[UInt8]]] {
        var payload = ByteBuffer()
        RDBCollectionForm.append(.stream, parts: cells.count, to: &payload) { show in
            for cell in cells { cell.withView(show) }
        }
        DumpPayload.finish(&payload)
        guard let (_, reader) = try? RDBReader.read(payload: payload.view, of: .empty) else { return [cells] }
        var elements = [[[UInt8]]]()
        var merged = ByteReader(reader.value)
        while !merged.isAtEnd {
            let name = merged.lengthPrefixed()
            let value = merged.lengthPrefixed()
            if StreamName.isOfEntry(name) {
                let entry = StreamEntry(name: name, value: value)
                var parts = [Array(("\(entry.id)" + (entry.lane > 0 ? " (\(entry.lane))" : "")).utf8)]
                entry.forEachPart { parts.append($0.array) }
                elements.append(parts)
                continue
            }
            switch StreamName(rawValue: name[0]) {
            case .ledger: elements.append([Array("last id \(StreamLedger(value).top)".utf8)])
            case .group:
                elements.append([Array("group ".utf8) + name.dropFirst(1).raw, Array("\(GroupStart(value).id)".utf8)])
            case .pending:
                let group = name.slice(2, name.count - 2 - StreamID.byteCount)
                elements.append([
                    Array("pending \(StreamID(endOf: name)) in ".utf8) + group.raw, StreamClaim(value).consumer,
                ])
            default: break
            }
        }
        withExtendedLifetime(reader) {}
        return elements
    }
}
