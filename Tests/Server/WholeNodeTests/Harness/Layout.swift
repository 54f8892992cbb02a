/// The nodes of a simulated cluster and their options.

/// The format levels that a node reads. That of the next release exists only in test builds.
enum Release: Int { case former = -1, present, next }

struct Layout: Sendable {
    /// The number of nodes in each region.
    var regions = [3]
    var copies: Int?
    var fsync = "always"
    var consistency = "local"
    /// Keys with `strongPrefix` are in a keyspace with the name "s".
    var hasKeyspace = false
    var hasDisks = true
    /// Two nodes of three have a tier, to which every eligible value spills after every command and frame.
    var spills = false
    /// With a policy, maxmemory is lower than what `BulkWorkload` writes.
    var evictionPolicy: String?
    /// The backlog, segments, snapshots, batches and messages have a few kilobytes; see `workLimit`.
    var hasSmallLimits = false
    /// The links are sealed, and each node has a key.
    var hasSecret = false
    var release = Release.present
    /// The memory-limit of the nodes. Their resident size is what they have allocated, and none may pass the limit.
    var memoryLimitMegabytes: Int?
    var options: [String] = []
    /// The id of a node that gets no clients, and so has no writes of its own; nil if all nodes get clients.
    var standbyNode: Int?
    /// Between the nodes of one region, in each direction.
    var delayMicroseconds = 100

    static let strongPrefix = "s:"

    /// The kind of the keys outside keyspaces.
    var crdtService: Service { copies == nil ? .local : .spread }
}

extension Layout: CustomStringConvertible {
    /// The layout as Swift source, without the fields that have their defaults.
    var description: String {
        var fields: [String] = []
        for (field, standard) in zip(Mirror(reflecting: self).children, Mirror(reflecting: Layout()).children)
        where "\(field.value)" != "\(standard.value)" {
            let mirror = Mirror(reflecting: field.value)
            let value = mirror.displayStyle == .optional ? mirror.descendant("some") ?? field.value : field.value
            fields.append("\(field.label ?? ""): \(value is Release ? ".\(value)" : String(reflecting: value))")
        }
        return "Layout(\(fields.joined(separator: ", ")))"
    }
}
