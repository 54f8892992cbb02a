/// The server's name in the console's banner and prompt.
extension NodeReading {
    /// "node-1.eu".
    var fullName: String { region.isEmpty || region == label ? label : "\(label).\(region)" }

    /// The name for the prompt. Nil for Redis, and for a standalone node with the default name, node-1, which would not
    /// tell servers apart.
    var promptName: String? { isAnswering && (number("a2_peers") > 0 || fullName != "node-1") ? fullName : nil }

    func greeting(columns: Int) -> String {
        var who = version
        if isAnswering { who += ", " + label + (region.isEmpty || region == label ? "" : " (\(region))") }
        if number("a2_peers") > 0 { who += " of \(number("a2_peers") + 1)" }
        if isReplica { who += ", a replica" }
        if isShard { who += " in a cluster" }
        let full = who + ". Tab completes, :help helps, :top watches"
        return displayWidth(full) < columns ? full : who + ". :help helps"
    }
}
