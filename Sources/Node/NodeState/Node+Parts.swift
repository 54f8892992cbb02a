/// Questions and changes that involve several parts of a node.
import A2Base
import A2Consensus
import A2Options
import Synchronization

extension Node {
    /// The reason why the default user must not be given a password; nil if it may. A password protects nothing if
    /// peers can connect without a secret, so the node would close its peer port. The settings are an argument, because
    /// CONFIG SET holds their lock.
    public func objectionToPassword(_ settings: Settings) -> String? {
        guard settings.text(.peerSecretFile).isEmpty,
            !settings.list(.peer).isEmpty || cluster.withLock({ $0.peers.contains(where: \.isPresent) })
        else { return nil }
        return "the nodes of this cluster connect without a secret: start them with --peer-secret-file first"
    }

    /// Returns the error for a denied call and records it in ACL LOG; nil if the call is allowed.
    public func refusal(
        of command: CommandSpec.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>,
        in place: AccessLog.Place, nowMilliseconds: Int64
    ) -> CommandError? {
        guard let denial = session.pointee.access?.denial(command, arguments) else { return nil }
        let user = session.pointee.user
        let event = AccessLog.Event(
            reason: denial.reason, place: place, object: denial.object(command, arguments), user: user.name)
        users.log.withLock { $0.add(event, session.pointee, command, nowMilliseconds: nowMilliseconds) }
        return denial.error(for: user, command: command, arguments: arguments, place: place)
    }

    /// The longest pause of a switch. Held commands fail after strong-timeout, whose last quarter is kept for undoing
    /// the switch.
    public var switchPauseMillisecondsMax: Int64 { cluster.keyspaces.timeoutMilliseconds * 3 / 4 }

    /// Records that the loop no longer runs commands admitted under a `HoldingRegistry.version` before this one. Once
    /// all loops have done so, the partitions that had stopped taking clients by then may be dropped.
    public func noteRouting(by version: UInt64, onLoop loop: Int) {
        cluster.routing.noteAdopted(version, byLoop: loop) {
            cluster.holdings.adoptedVersion.store($0, ordering: .releasing)
        }
    }

    /// Whether the option skip-keyspace names this keyspace.
    public func skips(_ keyspace: KeyspaceCatalog.Entry) -> Bool {
        settings.list(.skipKeyspace).contains { $0 == keyspace.definition?.name }
    }

    /// For each open keyspace of the catalog, its status, or nil until this process has opened its folder.
    public var statusesOfOpenKeyspaces: [KeyspaceStatus?] {
        let open = cluster.keyspaces.contents.catalog.entries.filter {
            $0.isOpen && $0.isLive && $0.firstVoters != nil && !skips($0)
        }
        guard !open.isEmpty else { return [] }
        let statuses = process.keyspaceStatuses()
        return open.map { entry in
            statuses.dropFirst(statuses.countLeading { $0.keyspace < entry.id }).first.flatMap {
                $0.keyspace == entry.id ? $0 : nil
            }
        }
    }

    /// Why the node is not ready because of its strong keyspaces; nil if it is. Readiness must wait for them, because
    /// an operator stops the next voter as soon as this node is ready, and the quorum may then depend on this node.
    /// `hasCatalog` is false while the catalog may still lack keyspaces.
    func keyspaceObstacle(hasCatalog: Bool) -> String? {
        if cluster.keyspaces.hasStarted.load(ordering: .relaxed) { return nil }
        let statuses = statusesOfOpenKeyspaces
        // A full disk can keep a folder from opening, and has a finding of its own.
        if statuses.contains(where: { $0 == nil }) {
            return diskGate == nil ? "LOADING This node is opening its strong keyspaces; see A2.KEYSPACE LIST" : nil
        }
        if statuses.contains(where: { $0?.isCatchingUp == true }) {
            return "LOADING This node is catching up with its strong keyspaces; see A2.KEYSPACE LIST"
        }
        if hasCatalog { cluster.keyspaces.hasStarted.store(true, ordering: .relaxed) }
        return nil
    }
}

extension KeyspaceReport {
    /// The reports of all keyspaces, sorted by name. `includesAdopting` adds those whose keys are still CRDT keys here.
    public static func all(on node: Node, includesAdopting: Bool = false) -> [KeyspaceReport] {
        if node.cluster.keyspaces.generation == 0 { return [] }
        let statuses = node.process.keyspaceStatuses()
        let contents = node.cluster.keyspaces.contents
        let keyspaces = contents.map.keyspaces + (includesAdopting ? contents.adopting : [])
        return keyspaces.sorted { $0.definition.name < $1.definition.name }.map { keyspace in
            let place = statuses.countLeading { $0.keyspace < keyspace.id }
            let status = statuses[place...].first.flatMap { $0.keyspace == keyspace.id ? $0 : nil }
            return KeyspaceReport(
                keyspace: keyspace, status: status, summary: node.cluster.keyspaces.summary(of: keyspace.id, status),
                conversion: contents.catalog[keyspace.id].flatMap { $0.isConverting ? $0.order : nil })
        }
    }
}

extension Session {
    /// Logs the session in as the default user, and clears its tokens and credentials. Called for a new connection, and
    /// after RESET.
    public mutating func begin(on node: Node) {
        begin(as: node.users.standard)
    }
}
