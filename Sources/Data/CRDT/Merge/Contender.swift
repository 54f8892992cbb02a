/// One of several values of different types under one key, as a candidate for being the visible one. The server and the
/// snapshot tools share the rule that picks the winner.
import A2Base

public struct Contender: Sendable {
    let type: ValueType
    /// The latest client write still in the value, expired or not. Zero if an undo wrote all of it.
    let written: Stamp
    let isExpired: Bool

    public init(type: ValueType, written: Stamp, isExpired: Bool) {
        self.type = type
        self.written = written
        self.isExpired = isExpired
    }

    fileprivate var rank: (Stamp, UInt8) {
        // A live quota always wins, so that an INCR in a region that has not yet received the quota cannot override it.
        (type.rules.limitsWrites && !isExpired ? .distantFuture : written, type.rawValue)
    }
}

extension [Contender] {
    /// The index of the value that hides the others; nil for an empty array. The latest write wins. An expired value
    /// hides a live one only if a client wrote the live one earlier. It does not hide a value that an undo wrote, whose
    /// author may have forgotten the expired one, or a value with the same stamp, as in a restored snapshot.
    public var winnerIndex: Int? {
        let ranked = indices.sortedInline { self[$0].rank > self[$1].rank }
        guard let living = ranked.first(where: { !self[$0].isExpired }) else { return ranked.first }
        let written = self[living].written
        return written.isZero || written == self[ranked[0]].written ? living : ranked[0]
    }
}
