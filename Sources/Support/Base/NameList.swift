/// A list of copied names, for when the next operation may move or free the originals.

public struct NameList: ~Copyable {
    public private(set) var count = 0
    private var bytes = ByteBuffer(capacity: 64)

    /// A name was dropped because of the size limit.
    public private(set) var hasOverflowed = false
    private let bytesMax: Int
    private let overheadBytes: Int

    /// `overheadBytes` is the cost of storing a name, in addition to its length.
    public init(bytesMax: Int = .max, overheadBytes: Int = 0) {
        self.bytesMax = bytesMax
        self.overheadBytes = overheadBytes
    }

    /// Whether this many more names fit. If not, marks the list as overflowed.
    public mutating func hasRoom(names: Int, bytes length: Int = 0) -> Bool {
        if bytes.count + length + (count + names) * overheadBytes > bytesMax { hasOverflowed = true }
        return !hasOverflowed
    }

    public mutating func append(_ name: ByteView) {
        guard hasRoom(names: 1, bytes: name.count) else { return }
        count += 1
        bytes.append(varint: name.count)
        bytes.append(name)
    }

    /// The names as `forEach(in:)` reads them.
    public var view: ByteView { bytes.view }

    public mutating func removeAll() {
        count = 0
        hasOverflowed = false
        bytes.removeAll()
    }

    public func forEach(_ body: (ByteView) -> Void) { Self.forEach(in: view, body) }

    public static func forEach(in view: ByteView, _ body: (ByteView) -> Void) {
        var reader = ByteReader(view)
        while !reader.isAtEnd { body(reader.lengthPrefixed()) }
    }
}
