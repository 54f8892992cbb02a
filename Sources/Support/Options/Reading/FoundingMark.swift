/// A file beside a2.toml, which `a2 cluster init` leaves once its node has founded the cluster.
///
/// The founding node is set up before it has a peer to list. If it started with an empty data directory, as when a
/// volume is not mounted, it would found a second cluster and accept writes that never merge. With the mark it refuses
/// to start.
public enum FoundingMark {
    public static func path(besideConfiguration path: String) -> String { path + ".founded" }

    public static let text = "This node has founded its cluster. While this file exists, it never founds another.\n"
}
