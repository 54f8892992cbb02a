/// A key's value as clients see it.
import A2Base

public enum VisibleValue: Equatable, Sendable {
    case string([UInt8])
    /// Set: members in byte order. Hash: alternating fields and values, by field. List: its elements. Sorted set:
    /// alternating members and scores, in rank order. Stream and quota: their cells, like a hash. Document: the values
    /// of its cells, by name.
    case collection(ValueType, [[UInt8]])

    /// Builds a collection from its cells.
    public init(_ type: ValueType, cells: [(name: [UInt8], value: [UInt8])]) {
        let cells = cells.sortedInline { $0.name.lexicographicallyPrecedes($1.name) }
        switch type.rules.content {
        case .names: self = .collection(type, cells.map(\.name))
        case .values: self = .collection(type, cells.map(\.value))
        case .pairs where type.rules.order != .score: self = .collection(type, cells.flatMap { [$0.name, $0.value] })
        case .pairs:
            let scored = cells.map { (score: $0.value.withView { Double(text: $0) } ?? 0, cell: $0) }
            // Equal scores stay in name order.
            let order = scored.indices.sortedInline {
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
