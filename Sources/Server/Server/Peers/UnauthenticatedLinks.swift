/// Accepted connections that have not authenticated yet. They are limited separately, so that they cannot lock a member
/// out.
///
/// At the limit, the oldest one of the host that has the most is evicted. A flood thus evicts itself, and a member
/// needs its slot only for as long as authentication takes. `LoginPool` applies the same rule to clients.

struct UnauthenticatedLinks {
    /// In the order of `add`, so oldest first.
    private var linksByHost: [Substring: [Int]] = [:]
    private(set) var count = 0

    mutating func add(_ link: Int, from address: String) {
        linksByHost[Self.host(of: address), default: []].append(link)
        count += 1
    }

    /// Removes a link that has authenticated or closed. Returns whether it was listed.
    @discardableResult
    mutating func remove(_ link: Int, from address: String) -> Bool {
        let host = Self.host(of: address)
        guard var links = linksByHost[host], let index = links.firstIndex(of: link) else { return false }
        links.remove(at: index)
        linksByHost[host] = links.isEmpty ? nil : links
        count -= 1
        return true
    }

    /// The link to evict when the limit is reached: the oldest link of the host that has the most. Nil if there is
    /// none.
    var oldestOfMost: Int? {
        linksByHost.values.max { ($0.count, $1[0]) < ($1.count, $0[0]) }?.first
    }

    static func host(of address: String) -> Substring {
        address.prefix(upTo: address.lastIndex(of: ":") ?? address.endIndex)
    }
}
