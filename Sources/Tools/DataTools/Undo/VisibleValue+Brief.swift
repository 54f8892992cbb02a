/// A short, single-line summary of a value.

import A2Base
import A2CRDT

extension VisibleValue {
    private static let partsShownMax = 6

    var parts: [[UInt8]] {
        switch self {
        case .string(let value): [value]
        case .collection(_, let parts): parts
        }
    }

    var brief: String {
        guard case .collection(let type, let parts) = self, type != .json else { return LogText.shown(parts[0]) }
        // Shows a stream by the IDs of its entries, because its cells are encoded and also hold its groups.
        let shown =
            type != .stream
            ? parts
            : stride(from: 0, to: parts.count, by: 2).compactMap { index in
                parts[index].withView { StreamName.isOfEntry($0) ? Array(StreamID(endOf: $0).description.utf8) : nil }
            }
        let count = type.hasPairs && type != .stream ? shown.count / 2 : shown.count
        return "\(type.name) of \(count):" + shown.prefix(Self.partsShownMax).map { " " + LogText.shown($0) }.joined()
            + (shown.count > Self.partsShownMax ? " …" : "")
    }
}
