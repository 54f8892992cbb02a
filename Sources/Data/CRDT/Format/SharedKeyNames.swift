/// Lets the cells of a collection share one copy of a long key name, wherever many `DatabaseKey`s are kept together.
import A2Base

public struct SharedKeyNames: Sendable {
    /// The cells of one key are mostly consecutive, so a few names are enough.
    private var recent: [[UInt8]] = []
    /// Total size of the names that were not shared.
    public private(set) var unsharedBytes = 0

    private static let recentMax = 16
    /// Shorter key names are not shared, because they are no larger than the rest of a `DatabaseKey`.
    private static let sharedBytesMin = 64

    public init() {}

    public mutating func key(of place: CellPlace) -> DatabaseKey {
        DatabaseKey(place, key: name(of: place) { place.key.array })
    }

    public mutating func share(_ key: DatabaseKey) -> DatabaseKey {
        var shared = key
        shared.key = key.withPlace { name(of: $0) { key.key } }
        return shared
    }

    private mutating func name(of place: CellPlace, copy: () -> [UInt8]) -> [UInt8] {
        let isShared = place.isInCollection && place.key.count >= Self.sharedBytesMin
        if isShared, let known = recent.last(where: { $0.withView { $0 == place.key } }) { return known }
        unsharedBytes += place.key.count
        let name = copy()
        guard isShared else { return name }
        if recent.count == Self.recentMax { recent.removeFirst() }
        recent.append(name)
        return name
    }
}
