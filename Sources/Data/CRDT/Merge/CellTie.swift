/// Two copies of a cell that have the same stamp but show different values, so one of them is damaged.
import A2Base

public struct CellTie: Equatable, Sendable {
    public struct Copy: Equatable, Sendable {
        /// At most `excerptBytesMax`, from `offset` on. Nil if the cell shows no value.
        public fileprivate(set) var excerpt: [UInt8]?
        public let deadlineMilliseconds: Int64?
    }

    public let key: DatabaseKey
    /// The field or member; empty for a string.
    public let element: [UInt8]
    /// The excerpts begin here, so that they contain the first byte that differs.
    public let offset: Int
    public let own: Copy
    public let theirs: Copy

    private static let excerptBytesMax = 200

    /// Nil if both copies show the same value and deadline, both before anything has expired and at `unixMilliseconds`.
    public init?(at place: CellPlace, own: KeyState, theirs: KeyState, unixMilliseconds: Int64) {
        func shown(_ state: KeyState, at time: Int64) -> Copy {
            Copy(excerpt: state.visible(place, at: time), deadlineMilliseconds: state.deadline(at: time))
        }
        let times = [.min, unixMilliseconds]
        guard let time = times.first(where: { shown(own, at: $0) != shown(theirs, at: $0) }) else { return nil }
        var copies = [shown(own, at: time), shown(theirs, at: time)]
        let commonCount = zip(copies[0].excerpt ?? [], copies[1].excerpt ?? []).prefix { $0 == $1 }.count
        let start = commonCount - commonCount % Self.excerptBytesMax
        for index in copies.indices {
            copies[index].excerpt = copies[index].excerpt.map {
                Array($0.dropFirst(start).prefix(Self.excerptBytesMax))
            }
        }
        key = DatabaseKey(database: place.database, key: place.key.array)
        element = Array(place.element.raw.prefix(Self.excerptBytesMax))
        offset = start
        self.own = copies[0]
        self.theirs = copies[1]
    }
}
