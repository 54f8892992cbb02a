/// The options that only `a2 bench chaos` has.

enum ChaosFault: String, CaseIterable, Sendable {
    case kill, pause, cut, slow, disk, clock, join, leave
    /// The nodes with a tier get so little memory that they spill all they can, and refuse writes.
    case memory
    /// The syncs of a node hang, while it keeps sending heartbeats.
    case hang
    /// A node can dial its peers, but cannot be dialled.
    case deaf
    /// A member stops for good, and is not removed.
    case lose
}

/// An anomaly that the benchmark causes itself, to show that its checks can fail.
enum PlantedAnomaly: String, CaseIterable, Sendable {
    case lostWrite = "lost-write"
    case staleRead = "stale-read"
}

struct ChaosOptions: Sendable {
    var faults = ChaosFault.allCases
    var planted: [PlantedAnomaly] = []
    var copies = 2
    var callsPerSecond = 300
    var program: String?
    var keptPath: String?
}
