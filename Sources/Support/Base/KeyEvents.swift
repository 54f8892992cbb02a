/// The classes of keyspace notifications, as `notify-keyspace-events` spells them.

public struct KeyEvents: OptionSet, Sendable, CustomStringConvertible {
    public let rawValue: UInt16

    @inlinable public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// In the order of their bits, which is the order in which Redis prints them.
    private static let letters = Array("g$lshzxetdnKEm")

    public static let generic = KeyEvents(rawValue: 1 << 0)
    public static let string = KeyEvents(rawValue: 1 << 1)
    public static let list = KeyEvents(rawValue: 1 << 2)
    public static let set = KeyEvents(rawValue: 1 << 3)
    public static let hash = KeyEvents(rawValue: 1 << 4)
    public static let sortedSet = KeyEvents(rawValue: 1 << 5)
    public static let expired = KeyEvents(rawValue: 1 << 6)
    public static let evicted = KeyEvents(rawValue: 1 << 7)
    public static let stream = KeyEvents(rawValue: 1 << 8)
    public static let module = KeyEvents(rawValue: 1 << 9)
    public static let new = KeyEvents(rawValue: 1 << 10)
    public static let onKeyChannel = KeyEvents(rawValue: 1 << 11)
    public static let onEventChannel = KeyEvents(rawValue: 1 << 12)
    public static let miss = KeyEvents(rawValue: 1 << 13)
    /// Has no letter; set by `notify-keyspace-events-from-peers`.
    public static let fromPeers = KeyEvents(rawValue: 1 << 14)
    /// The classes that the letter A stands for.
    private static let usual = KeyEvents(rawValue: 1 << 10 - 1)

    public init?(letters text: String) {
        var bits: UInt16 = 0
        for letter in text {
            guard let more = letter == "A" ? Self.usual.rawValue : Self.letters.firstIndex(of: letter).map({ 1 << $0 })
            else { return nil }
            bits |= more
        }
        rawValue = bits
    }

    public var description: String {
        let single = contains(.usual) ? subtracting(.usual) : self
        return (contains(.usual) ? "A" : "")
            + Self.letters.indices.filter { single.rawValue >> $0 & 1 == 1 }.map { Self.letters[$0] }
    }
}
