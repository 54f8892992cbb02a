/// What a reader sees of a key.
import Base

public enum VisibleValue: Equatable, Sendable {
    case string([UInt8])
    /// A set: its members, in byte order. A hash: fields and values in turns, by field. A list: its elements. A sorted set:
    /// members and scores in turns, in its order. A stream: names and values of its cells, as a hash.
    case collection(ValueType, [[UInt8]])

    /// A collection out of its cells.
    public init(_ type: ValueType, cells: [(name: [UInt8], value: [UInt8])]) {
        let cells = cells.sorted { $0.name.lexicographicallyPrecedes($1.name) }
        switch type.rules.content {
        case .names: self = .collection(type, cells.map(\.name))
        case .values: self = .collection(type, cells.map(\.value))
        case .pairs where type.rules.order != .score: self = .collection(type, cells.flatMap { [$0.name, $0.value] })
        case .pairs:
            let scored = cells.map { (score: $0.value.withView { Double(text: $0) } ?? 0, cell: $0) }
            // What is equal stays in the order of its names.
            let order = scored.indices.sorted {
                scored[$0].score == scored[$1].score ? $0 < $1 : scored[$0].score < scored[$1].score
            }
            self = .collection(
                type,
                order.flatMap { index -> [[UInt8]] in
                    var text = ByteBuffer(capacity: 32)
                    text.append(double: scored[index].score)
                    return [scored[index].cell.name, text.array]
                })
        }
    }
}
