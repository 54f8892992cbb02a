/// The parts of a record that conflict detection needs. A record's claim mark (`isMarked`) has no effect on the merge.
import A2Base

public struct RecordSummary {
    public let place: CellPlace
    /// The position of the record's flags.
    public let offset: Int
    private let flags: RecordCodec.Flags

    /// The author has claimed the cell.
    public var isMarked: Bool
    public var setsValue: Bool { flags.contains(.base) }
    public var writesValue: Bool { !flags.isDisjoint(with: [.base, .increment, .patches]) }
    public var removes: Bool { flags.contains(.clear) && !writesValue }

    @inline(__always)
    public static func mark(at offset: Int, in records: inout ByteBuffer) {
        UnsafeMutablePointer(mutating: records.view.start)[offset] |= RecordCodec.Flags.database.rawValue
    }

    /// Visits the records of values and elements, with the value that each sets. It stops at malformed input.
    public static func forEach(in records: ByteView, _ body: (RecordSummary, _ value: ByteView) -> Void) {
        var reader = ByteReader(records)
        while !reader.isAtEnd {
            let start = reader
            func visit(_ place: CellPlace, _ value: ByteView) {
                guard place.part != .deadline else { return }
                let flags = RecordCodec.Flags(rawValue: records[start.offset])
                body(
                    RecordSummary(
                        place: place, offset: start.offset, flags: flags, isMarked: flags.contains(.database)),
                    value)
            }
            if let plain = PlainRecord(&reader) {
                visit(plain.place, plain.value)
                continue
            }
            reader = start
            guard let record = RecordCodec.decode(&reader) else { return }
            guard case .key(let key, let delta) = record else { continue }
            key.withPlace { place in (delta.base?.value ?? []).withView { visit(place, $0) } }
        }
    }
}
