/// Connections that others have made and that have proved nothing yet: counted apart, so that no number of them keeps a
/// member out.
///
/// Where there are too many, the oldest goes of the host that has most of them. A flood of connections pushes itself
/// out, and a member needs its place only for the moment that its proof takes.

struct UnauthenticatedLinks {
    /// Ascending, so oldest first.
    private var linksByHost: [String: [Int]] = [:]
    private(set) var count = 0

    mutating func add(_ link: Int, from address: String) {
        linksByHost[Self.host(of: address), default: []].append(link)
        count += 1
    }

    /// It has proved itself, or is gone. Returns whether it was there.
    @discardableResult
    mutating func remove(_ link: Int, from address: String) -> Bool {
        let host = Self.host(of: address)
        guard var links = linksByHost[host], let index = links.firstIndex(of: link) else { return false }
        links.remove(at: index)
        linksByHost[host] = links.isEmpty ? nil : links
        count -= 1
        return true
    }

    /// Which has to go for the next one.
    var oldestOfMost: Int? {
        linksByHost.values.max { ($0.count, $1[0]) < ($1.count, $0[0]) }?.first
    }

    private static func host(of address: String) -> String {
        String(address.prefix(upTo: address.lastIndex(of: ":") ?? address.endIndex))
    }
}
