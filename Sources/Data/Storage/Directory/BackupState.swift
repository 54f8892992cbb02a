/// The file in which a data directory records the progress of its backups. A copy of the directory has the same file,
/// so the backups reveal when two machines continue from one point.
import A2Base
import A2OS

public enum BackupState: Equatable, Sendable {
    /// The directory was made from a snapshot of a cluster that may still run, and has that cluster's backup schedule.
    /// It sends no backup until the cluster's backup request differs from `request`.
    case held(request: String)
    /// Backup `id` is being sent. The state is saved before each shipment, so the backup store has at most
    /// `shipmentCount` shipments of this backup.
    case sending(id: String, shipmentCount: Int)
    /// Like `sending`, but the directory has since been rolled back or repaired. Its log lacks writes made after the
    /// last shipment, so the next backup must not claim to cover that time.
    case interrupted(id: String, shipmentCount: Int)

    public static let fileName = "backup"

    /// Nil if the file is missing, as in a directory that has never sent a backup, or if it cannot be read.
    public init?(in directory: String) {
        guard let line = try? Files.firstLine(of: FileNames.join(directory, Self.fileName)) else { return nil }
        let words = line.split(separator: " ")
        if words.first == "held" {
            self = .held(request: String(line.dropFirst("held ".count)))
        } else if words.count == 2, let count = Int(words[1]) {
            self = .sending(id: String(words[0]), shipmentCount: count)
        } else if words.count == 3, words[0] == "interrupted", let count = Int(words[2]) {
            self = .interrupted(id: String(words[1]), shipmentCount: count)
        } else {
            return nil
        }
    }

    public func write(in directory: String) throws(SystemError) {
        let line =
            switch self {
            case .held(let request): "held \(request)"
            case .sending(let id, let count): "\(id) \(count)"
            case .interrupted(let id, let count): "interrupted \(id) \(count)"
            }
        try Files.replace(
            FileNames.join(directory, Self.fileName), with: Array((line + "\n").utf8),
            permissions: FileNames.filePermissions)
    }
}
