/// Keys and their memory, grouped by name pattern: `user:17:profile` counts for `user:*:profile`.
///
/// A name segment becomes `*` if it looks like an id, or if its position has very many different values.
final class PrefixTree {
    struct Tally {
        var keys: Int64 = 0
        var bytes: Int64 = 0
        var largest: (key: [UInt8], bytes: Int64) = ([], -1)

        mutating func add(_ other: Tally) {
            keys += other.keys
            bytes += other.bytes
            if other.largest.bytes > largest.bytes { largest = other.largest }
        }
    }

    /// The tally of all keys below this node.
    private(set) var tally = Tally()
    /// The children by the next segment of the name, including its separator. The last segment of a name has no
    /// separator, and its node has no children.
    private var children: [[UInt8]: PrefixTree] = [:]
    private var isCrowded = false

    private static let childrenMax = 96
    private static let depthMax = 5
    private static let star = UInt8(ascii: "*")

    func add(_ key: [UInt8], bytes: Int64) {
        let one = Tally(keys: 1, bytes: bytes, largest: (key, bytes))
        var place = self
        var rest = key[...]
        tally.add(one)
        for depth in 1...Self.depthMax {
            let end = rest.firstIndex(where: Self.isSeparator)
            let part = end.map {
                depth == Self.depthMax ? [Self.star] : Self.pattern(rest[..<$0], isLast: false) + [rest[$0]]
            }
            place = place.child(part ?? Self.pattern(rest, isLast: true))
            place.tally.add(one)
            guard let end else { return }
            rest = rest[(end + 1)...]
        }
    }

    /// The name patterns below this node, with their tallies. Each key counts for exactly one pattern.
    func patterns() -> [(pattern: [UInt8], tally: Tally)] {
        if children.isEmpty { return tally.keys > 0 ? [([], tally)] : [] }
        if isCrowded { fold(keeping: Self.childrenMax / 4) { $0.bytes * 50 > tally.bytes } }
        return children.flatMap { part, child in child.patterns().map { (part + $0.pattern, $0.tally) } }
    }

    /// Whether `key`, which must match `pattern` as a glob, is also counted for that pattern. A `*` stands for exactly
    /// one segment, except at the tree's maximum depth, where it covers the rest of the name.
    static func hasSegments(of pattern: [UInt8], _ key: [UInt8]) -> Bool {
        let count = pattern.count(where: isSeparator)
        return count >= depthMax - 1 || key.count(where: isSeparator) == count
    }

    private func child(_ part: [UInt8]) -> PrefixTree {
        if let known = children[part] { return known }
        if children.count >= Self.childrenMax { fold(keeping: Self.childrenMax / 4) { _ in true } }
        let child = children[part] ?? PrefixTree()
        children[part] = child
        return child
    }

    /// Merges children into `*`, except for up to `count` with the most memory that also satisfy `isWorthName`.
    private func fold(keeping count: Int, where isWorthName: (Tally) -> Bool) {
        isCrowded = true
        let named = children.filter { $0.key.first != Self.star }.sorted {
            $0.value.tally.bytes == $1.value.tally.bytes
                ? $0.key.lexicographicallyPrecedes($1.key) : $0.value.tally.bytes > $1.value.tally.bytes
        }
        let leaving = named.dropFirst(named.prefix(count).count { isWorthName($0.value.tally) })
        for (part, _) in leaving { children[part] = nil }
        for (part, other) in leaving { child([Self.star] + part.suffix(1).filter(Self.isSeparator)).absorb(other) }
    }

    private func absorb(_ other: PrefixTree) {
        tally.add(other.tally)
        isCrowded = isCrowded || other.isCrowded
        for (part, below) in other.children { child(part).absorb(below) }
    }

    static func isSeparator(_ byte: UInt8) -> Bool { byte == UInt8(ascii: ":") || byte == UInt8(ascii: "/") }

    /// `17` and `ab12-…` are `*`, `sess_ab12` is `sess_*`, `key17` is `key*`; `v2:` and `oauth2:` are words.
    private static func pattern(_ part: ArraySlice<UInt8>, isLast: Bool) -> [UInt8] {
        func isDigit(_ byte: UInt8) -> Bool { byte &- 48 < 10 }
        guard let digit = part.firstIndex(where: isDigit) else { return Array(part) }
        if part[..<digit].allSatisfy({ ($0 | 0x20) &- 97 < 6 }) { return [star] }
        if let joint = part[..<digit].lastIndex(where: "_-.#|=".utf8.contains) { return part[...joint] + [star] }
        if !isLast, part.count <= 8, part.count(where: isDigit) == 1, part.first != UInt8(ascii: "{") {
            return Array(part)
        }
        return part[digit...].allSatisfy(isDigit) ? part[..<digit] + [star] : [star]
    }
}
