/// The RDB encodings of collections: one string per part, or many parts packed into a blob.
///
/// Used by DUMP, RESTORE and RDB import. Input is untrusted: every length is checked against the available bytes.
import A2Base
import A2CRDT

public struct RDBCollectionForm: Sendable {
    private enum Layout {
        /// Each part is a string of its own.
        case strings
        /// A sorted set; each member is followed by its score, as text or as eight bytes.
        case textScores, binaryScores
        case packed(PackedReader.Format)
        /// A hash with field deadlines. Either each field is preceded by its offset from the earliest deadline, or
        /// everything is in one blob with each deadline after its value.
        case expiringFields, packedExpiringFields
        /// Valkey's form: an eight-byte deadline after each value.
        case valkeyExpiringFields
        /// A list as a sequence of blobs.
        case ziplists
        /// Like `ziplists`, but each node has a tag that marks it as a listpack or as one long element.
        case listpacks
        /// A stream, with the RDB type byte that says which of its formats it has.
        case stream(UInt8)
        /// See `RDBDocument`. The only part is the JSON text.
        case document
    }

    public let type: ValueType
    private let layout: Layout

    /// How many parts an element has: a field with a deadline has three.
    public var partsPerElement: Int {
        switch layout {
        case .expiringFields, .packedExpiringFields, .valkeyExpiringFields: 3
        default: type.hasPairs ? 2 : 1
        }
    }

    private static let expiringHash: UInt8 = 24

    /// The form for an RDB type byte; nil if it is not a collection type.
    public init?(_ typeByte: UInt8, isValkey: Bool = false) {
        switch typeByte {
        case 22 where isValkey:
            type = .hash
            layout = .valkeyExpiringFields
        case Self.expiringHash where !isValkey:
            type = .hash
            layout = .expiringFields
        case 25 where !isValkey:
            type = .hash
            layout = .packedExpiringFields
        case 1:
            type = .list
            layout = .strings
        case 10:
            type = .list
            layout = .packed(.ziplist)
        case 14:
            type = .list
            layout = .ziplists
        case 18:
            type = .list
            layout = .listpacks
        case 2:
            type = .set
            layout = .strings
        case 11:
            type = .set
            layout = .packed(.integerSet)
        case 20:
            type = .set
            layout = .packed(.listpack)
        case 3:
            type = .sortedSet
            layout = .textScores
        case 5:
            type = .sortedSet
            layout = .binaryScores
        case 12:
            type = .sortedSet
            layout = .packed(.ziplist)
        case 17:
            type = .sortedSet
            layout = .packed(.listpack)
        case 4:
            type = .hash
            layout = .strings
        case 9:
            type = .hash
            layout = .packed(.zipmap)
        case 13:
            type = .hash
            layout = .packed(.ziplist)
        case 16:
            type = .hash
            layout = .packed(.listpack)
        case 15, 19, 21:
            type = .stream
            layout = .stream(typeByte)
        case 26 where !isValkey, 27 where !isValkey:
            type = .stream
            layout = .stream(typeByte)
        default: return nil
        }
    }

    /// The form for the type byte of a DUMP payload, which may also be that of a JSON document, or of a type that only
    /// a2 has. The parts of a2's own types are plain strings.
    public init?(dumpTag: UInt8, isValkey: Bool) {
        if let form = Self(dumpTag, isValkey: isValkey) {
            self = form
        } else if dumpTag == DumpPayload.typeStreamCells {
            type = .stream
            layout = .strings
        } else if let own = ValueType.allCases.first(where: { $0 != .string && $0.rules.dumpTag == dumpTag }) {
            type = own
            layout = own == .json ? .document : .strings
        } else {
            return nil
        }
    }

    /// Appends the parts of each element to `parts`; a field's deadline is its third part, "0" for none. `length`,
    /// `string` and `bytes` read from the input. Returns false if the input is corrupt.
    public func read<Failure: Error>(
        into parts: inout NameList, length: () throws(Failure) -> Int,
        string: (inout ByteBuffer) throws(Failure) -> Void,
        bytes: (Int, inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) -> Bool {
        if case .document = layout {
            guard try length() == RDBDocument.moduleID, try length() == RDBDocument.stringMarker else { return false }
            var text = ByteBuffer(capacity: 256)
            try string(&text)
            parts.append(text.view)
            return try length() == RDBDocument.endMarker
        }
        guard case .stream(let typeByte) = layout else {
            return try readElements(&parts, length: length, string: string, bytes: bytes)
        }
        return try withoutActuallyEscaping(string) { (string) throws(Failure) in
            try withoutActuallyEscaping(bytes) { (bytes) throws(Failure) in
                var reader = RDBStreamReader(type: typeByte, string: string, bytes: bytes)
                return try reader.read(into: &parts)
            }
        }
    }

    private func readElements<Failure: Error>(
        _ parts: inout NameList, length: () throws(Failure) -> Int, string: (inout ByteBuffer) throws(Failure) -> Void,
        bytes: (Int, inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) -> Bool {
        var part = ByteBuffer(capacity: 256)
        if case .packed(let format) = layout {
            try string(&part)
            return unpack(part.view, format, into: &parts)
        }
        var earliest: Int64 = 0
        switch layout {
        case .expiringFields, .packedExpiringFields:
            try bytes(8, &part)
            earliest = Int64(bitPattern: part.view.word64(at: 0))
            part.removeAll()
        default: break
        }
        if case .packedExpiringFields = layout {
            try string(&part)
            return unpack(part.view, .listpack, into: &parts)
        }
        // The count is untrusted, but each iteration reads at least one byte, so the input size bounds the loop.
        let count = try length()
        for _ in 0..<count {
            if case .expiringFields = layout {
                guard try readField(after: earliest, &parts, length: length, string: string) else { return false }
                continue
            }
            let isPlain: Bool
            if case .listpacks = layout { isPlain = try length() == 1 } else { isPlain = false }
            part.removeAll()
            try string(&part)
            switch layout {
            case .ziplists: guard unpack(part.view, .ziplist, into: &parts) else { return false }
            case .listpacks where !isPlain: guard unpack(part.view, .listpack, into: &parts) else { return false }
            default: parts.append(part.view)
            }
            switch layout {
            case .strings where type.hasPairs:
                part.removeAll()
                try string(&part)
                parts.append(part.view)
            case .valkeyExpiringFields:
                part.removeAll()
                try string(&part)
                parts.append(part.view)
                part.removeAll()
                try bytes(8, &part)
                append(deadline: Int64(bitPattern: part.view.word64(at: 0)), to: &parts, &part)
            case .textScores, .binaryScores:
                guard let score = try score(&part, bytes) else { return false }
                part.removeAll()
                part.append(double: score)
                parts.append(part.view)
            default: break
            }
        }
        return true
    }

    private func readField<Failure: Error>(
        after earliest: Int64, _ parts: inout NameList, length: () throws(Failure) -> Int,
        string: (inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) -> Bool {
        let distance = try length()
        let (deadline, overflow) = earliest.addingReportingOverflow(Int64(distance) - 1)
        if overflow || deadline < 0 && distance > 0 { return false }
        var part = ByteBuffer(capacity: 64)
        for _ in 0..<2 {
            part.removeAll()
            try string(&part)
            parts.append(part.view)
        }
        append(deadline: distance == 0 ? 0 : deadline, to: &parts, &part)
        return true
    }

    /// Appends a field's deadline as a decimal part. It is clamped, because Valkey allows later deadlines than HEXPIRE,
    /// and a record cannot hold Int64.max as a deadline.
    private func append(deadline: Int64, to parts: inout NameList, _ text: inout ByteBuffer) {
        text.removeAll()
        text.append(decimal: min(max(deadline, 0), Limits.fieldDeadlineMillisecondsMax))
        parts.append(text.view)
    }

    /// Nil if the score is not a number.
    private func score<Failure: Error>(
        _ part: inout ByteBuffer, _ bytes: (Int, inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) -> Double? {
        part.removeAll()
        if case .binaryScores = layout {
            try bytes(8, &part)
            let score = Double(bitPattern: part.view.word64(at: 0))
            return score.isNaN ? nil : score
        }
        try bytes(1, &part)
        let length = part.view[0]
        if length >= 253 { return length == 253 ? nil : length == 254 ? .infinity : -.infinity }
        part.removeAll()
        try bytes(Int(length), &part)
        return Double(text: part.view)
    }

    private func unpack(_ blob: ByteView, _ format: PackedReader.Format, into parts: inout NameList) -> Bool {
        guard var reader = PackedReader(blob, format) else { return false }
        var part = ByteBuffer(capacity: 64)
        var place = 0
        while true {
            part.removeAll()
            switch reader.next(into: &part) {
            case .element:
                if place == 1, type == .sortedSet, Double(text: part.view) == nil { return false }
                if place == 2 {
                    guard let deadline = part.view.canonicalInteger, deadline >= 0 else { return false }
                    append(deadline: deadline, to: &parts, &part)
                } else {
                    parts.append(part.view)
                }
                place = place + 1 == partsPerElement ? 0 : place + 1
            case .end: return place == 0
            case .damaged: return false
            }
        }
    }

    /// Appends the type byte and the value. `count` is the number of parts, and `parts` iterates over them, with the
    /// two halves of each pair adjacent.
    public static func append(
        _ type: ValueType, parts count: Int, version: Int = Int(DumpPayload.versionWritten),
        to output: inout ByteBuffer, _ parts: ((ByteView) -> Void) -> Void
    ) {
        if type.rules.hasStreamCells {
            var cells = NameList()
            parts { cells.append($0) }
            return RDBStreamWriter(cells: cells.view).append(version: version, to: &output)
        }
        output.append(type.rules.dumpTag)
        if type == .json { return parts { RDBDocument.append($0, to: &output) } }
        RDBString.append(length: type.hasPairs ? count / 2 : count, to: &output)
        var isScore = false
        parts { part in
            if isScore {
                output.append(littleEndian: (Double(text: part) ?? 0).bitPattern)
            } else {
                RDBString.append(part, to: &output)
            }
            isScore = type.rules.order == .score && !isScore
        }
    }
}

extension RDBCollectionForm {
    /// Appends a hash in which some fields have deadlines, from fields and values in turns. Redis reads this since 7.4.
    public static func append(
        fields parts: [[UInt8]], _ deadlines: [[UInt8]: Int64], to output: inout ByteBuffer
    ) {
        let earliest = deadlines.values.min() ?? .max
        beginFields(parts.count / 2, earliest, to: &output)
        for index in stride(from: 0, to: parts.count, by: 2) {
            parts[index].withView { name in
                parts[index + 1].withView {
                    append(name, $0, deadlines[parts[index]], after: earliest, to: &output)
                }
            }
        }
    }

    /// Appends a hash in which some fields have deadlines, in the form that Valkey reads since 9.0.
    public static func append(
        valkeyFields parts: [[UInt8]], _ deadlines: [[UInt8]: Int64], to output: inout ByteBuffer
    ) {
        output.append(22 as UInt8)
        RDBString.append(length: parts.count / 2, to: &output)
        for index in stride(from: 0, to: parts.count, by: 2) {
            for part in parts[index...index + 1] { part.withView { RDBString.append($0, to: &output) } }
            output.append(littleEndian: deadlines[parts[index]] ?? -1)
        }
    }

    public static func beginFields(_ count: Int, _ earliest: Int64, to output: inout ByteBuffer) {
        output.append(expiringHash)
        output.append(littleEndian: earliest)
        RDBString.append(length: count, to: &output)
    }

    public static func append(
        _ name: ByteView, _ value: ByteView, _ deadline: Int64?, after earliest: Int64, to output: inout ByteBuffer
    ) {
        RDBString.append(length: deadline.map { Int($0 - earliest) + 1 } ?? 0, to: &output)
        RDBString.append(name, to: &output)
        RDBString.append(value, to: &output)
    }
}
