/// Finds a child of a large packed container without walking those before it. It is derived from the packed bytes when a
/// path first needs it, and is never stored or sent.
///
///     words = the offset of every 16th child; then for an object a hash table of its members' indexes, plus one
import A2Base

struct ChildLookup {
    let words: [UInt32]

    private static var stride: Int { 16 }

    /// Whether a container is large enough for a lookup. A smaller value may be stored in a block, where a change would
    /// go unnoticed and leave the lookup stale.
    static func isWorthwhile(for container: PackedValue) -> Bool {
        container.count >= 4 * stride && container.bytes.count > 4096
    }

    private static func offsetCount(of container: PackedValue) -> Int { container.count / stride + 1 }

    private static func firstSlot(of name: ByteView, in slots: Range<Int>, seed: UInt64) -> Int {
        slots.lowerBound + Int(keyHash(name, seed: seed).multipliedFullWidth(by: UInt64(slots.count)).high)
    }

    static func words(of container: PackedValue, seed: UInt64) -> [UInt32] {
        let offsetCount = offsetCount(of: container)
        let slots = offsetCount..<offsetCount + (container.kind == .object ? container.count * 3 / 2 : 0)
        var words = [UInt32](repeating: 0, count: slots.upperBound)
        // Mark all offsets as missing first, because the loop stops at a malformed child.
        for place in 0..<offsetCount { words[place] = .max }
        var children = container.children
        for index in 0..<container.count {
            let offset = container.body.count - children.rest.count
            guard let child = children.next() else { break }
            if index % stride == 0 { words[index / stride] = UInt32(clamping: offset) }
            if slots.isEmpty { continue }
            var slot = firstSlot(of: child.name, in: slots, seed: seed)
            while words[slot] != 0 { slot = slot + 1 < slots.upperBound ? slot + 1 : slots.lowerBound }
            words[slot] = UInt32(clamping: index + 1)
        }
        return words
    }

    func child(at index: Int, of container: PackedValue) -> (name: ByteView, value: PackedValue)? {
        guard index < container.count else { return nil }
        var children = container.children(from: index - index % Self.stride, at: Int(words[index / Self.stride]))
        for _ in 0..<index % Self.stride { _ = children.next() }
        return children.next()
    }

    func index(ofMember name: ByteView, in object: PackedValue, seed: UInt64) -> Int? {
        let slots = Self.offsetCount(of: object)..<words.count
        var slot = Self.firstSlot(of: name, in: slots, seed: seed)
        while case let index = Int(words[slot]) - 1, index >= 0 {
            if child(at: index, of: object)?.name == name { return index }
            slot = slot + 1 < slots.upperBound ? slot + 1 : slots.lowerBound
        }
        return nil
    }
}
