/// How the console names the server that it has reached: in its first line, and in the prompt.
extension NodeReading {
    /// "node-1.eu".
    var fullName: String { region.isEmpty ? label : "\(label).\(region)" }

    /// Nil where the address says more: every node that stands alone and has no name of its own is node-1.
    var promptName: String? { isAnswering && (number("a2_peers") > 0 || fullName != "node-1") ? fullName : nil }

    func greeting(columns: Int) -> String {
        var who = version
        if isAnswering { who += ", " + label + (region.isEmpty ? "" : " (\(region))") }
        if number("a2_peers") > 0 { who += " of \(number("a2_peers") + 1)" }
        if isReplica { who += ", a replica" }
        if isShard { who += " in a cluster" }
        let full = who + ". Tab completes, :help helps, :top watches"
        return displayWidth(full) < columns ? full : who + ". :help helps"
    }
}
