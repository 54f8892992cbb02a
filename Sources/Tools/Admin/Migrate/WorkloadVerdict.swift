/// Decides which uses of keys would go wrong after the switch, and which strong keyspaces prevent that.
import A2Commands
import A2NodeState
import A2RESP
import A2RESPClient

struct WorkloadVerdict {
    struct Finding {
        let use: WorkloadSummary.Use
        /// A strong keyspace covers only some of the keys that are used together, which would make this use fail.
        let isSplit: Bool

        var text: String {
            let names = use.prefixes.prefix(4).map { Quoting.word(WorkloadSummary.family(of: $0) + "*".utf8) }.joined(
                separator: ", ")
            let problem =
                switch use.kind {
                case _ where isSplit: "would get CROSSKEYSPACE, because only some of these keys would be strong"
                case .lock: "is a lock, which two nodes could grant at once"
                case .queue: "is a queue, whose jobs could run twice"
                case .conditionalUpdate: "is a conditional update, which could succeed on two nodes at once"
                case .dependentWrite:
                    "follows a read in a script: if that is its condition, two nodes could both pass it"
                case .together, .acrossSlots: "would get CROSSSLOT, because the cluster spreads its data"
                case .acrossDatabases: "reaches another database, which --db does not allow"
                case .mixedTransaction: "cannot be forwarded: send that command outside the transaction"
                }
            return "\(use.example) on \(names) in database \(use.database) \(problem)"
        }
    }

    private(set) var findings: [Finding] = []
    /// The strong keyspaces to use in place of the given ones, so that there would be no finding.
    private(set) var proposals: [KeyspaceDefinition]

    init(_ workload: WorkloadSummary, keyspaces: [KeyspaceDefinition], isSpread: Bool, needsProof: Bool = false) {
        proposals = keyspaces
        let uses = workload.uses.filter { $0.kind.isAboutKeys && !(needsProof && $0.kind == .dependentWrite) }
        func needsCure(_ use: WorkloadSummary.Use, under keyspaces: [KeyspaceDefinition]) -> Bool {
            let needsStrongKeys = use.kind != .together && (use.kind != .acrossSlots || isSpread)
            return !keyspaces.contains(where: use.isWithin) && (needsStrongKeys || use.isSplit(by: keyspaces))
        }
        findings = uses.filter { needsCure($0, under: keyspaces) }.map {
            Finding(use: $0, isSplit: $0.isSplit(by: keyspaces))
        }
        // Repeats, because a proposed keyspace may cover only part of another group of keys that are used together.
        while let use = uses.first(where: { needsCure($0, under: proposals) }) {
            let common = WorkloadSummary.commonPrefix(use.prefixes.map(WorkloadSummary.family))
            // Keep only bytes that are safe in quotes: the option is pasted into a shell, and a client has chosen the
            // prefix.
            let quotable = common.prefix { 33..<127 ~= $0 && $0 != UInt8(ascii: "'") }
            // Without a prefix that ends in a colon, propose the whole database: a library without a namespace may use
            // any of its keys together, even in rare cases, as Celery does when a worker is lost.
            let prefix = quotable.last == UInt8(ascii: ":") ? quotable : []
            proposals = (proposals + [KeyspaceDefinition(database: use.database, prefix: Array(prefix))]).outermost
        }
    }
}

extension WorkloadSummary.Use {
    private var extents: [KeyspaceDefinition] {
        prefixes.map { KeyspaceDefinition(name: "", database: database, prefix: $0) }
    }

    fileprivate func isWithin(_ keyspace: KeyspaceDefinition) -> Bool { extents.allSatisfy(keyspace.covers) }

    fileprivate func isSplit(by keyspaces: [KeyspaceDefinition]) -> Bool {
        (kind == .together || kind == .acrossSlots)
            && keyspaces.contains { extents.contains(where: $0.overlaps) && !isWithin($0) }
    }
}

extension KeyspaceDefinition {
    var strongOption: String {
        let isPlain = declaration.allSatisfy { $0.isLetter || $0.isNumber || "_.:-".contains($0) }
        return "--strong " + (isPlain ? declaration : "'\(declaration)'")
    }
}
