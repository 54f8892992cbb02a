/// Applies the settings of `a2 cluster config` to this node. Used only by the main thread.
import A2NodeState
import A2Options

public struct ClusterSettings {
    /// The record last applied for each option. A CONFIG SET lasts until the record of its option changes.
    private var applied: [Option: String] = [:]
    /// The records after the last pass that left nothing to try again.
    private var finished = ClusterRecords()

    public init() {}

    public func governs(_ option: Option) -> Bool { applied[option] != nil }

    /// Applies the options whose cluster records have changed, and notes each outcome. `own` has the node's own values,
    /// to which an option returns when the cluster no longer sets it.
    public mutating func follow(on node: Node, own: Settings, logger: Logger) {
        let directory = node.cluster.records
        let records = directory.current
        guard records != finished else { return }
        let outcomes = directory.outcomes
        let changed = Option.allCases.filter { option in
            let field = ClusterRecords.field(of: option)
            return records.fields[field] != applied[option] || outcomes[field]?.failure != nil
        }
        // Apply all changes at once if possible, because a backup must not start between the change of its store and
        // its key.
        let isApplied = (try? Self.apply(changed, of: records, to: node, own: own)) != nil
        finished = records
        for option in changed {
            let field = ClusterRecords.field(of: option)
            var failure: String?
            do {
                let group =
                    option == .backupTo && changed.contains(.backupPublicKey) ? [option, .backupPublicKey] : [option]
                if !isApplied { try Self.apply(group, of: records, to: node, own: own) }
                applied[option] = records.fields[field]
            } catch {
                failure = if case .refused(_, let reason) = error as? ChangeError { reason } else { "\(error)" }
                finished.fields[field] = ""
            }
            guard directory.noteOutcome(ofField: field, value: records.fields[field], failure: failure) else {
                continue
            }
            if let failure {
                logger.error(
                    "a setting of the cluster was not applied here; fix the cause, or run a2 cluster config unset",
                    ["option": .text(option.name), "reason": .text(failure)])
            } else {
                logger.notice("cluster setting applied", ["option": .text(option.name)])
            }
        }
    }

    private static func apply(_ options: [Option], of records: ClusterRecords, to node: Node, own: Settings) throws {
        var wanted = own
        for option in options {
            guard let text = records.setting(option) else { continue }
            if let obstacle = option.row.obstacleToSharing { throw ValueError(obstacle) }
            wanted.set(option, try option.row.parse(text), from: .cluster)
        }
        _ = try node.reload(options.filter { $0.row.obstacleToSharing == nil }, from: wanted)
    }
}
