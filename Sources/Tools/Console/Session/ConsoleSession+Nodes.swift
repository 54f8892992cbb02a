/// `@name COMMAND` and `@all COMMAND` run a command on another node or on all. Also resolves node names.
///
/// Every name that the console displays is accepted: those from [console.nodes] and --node, and the labels in the
/// views.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

extension ConsoleSession {
    /// The nodes named with --node or in [console.nodes].
    private var ownNodes: [Endpoint] { givenNodes + nodes.endpoints }

    /// Names for completion and errors. The cluster has 300 ms to answer.
    var nodeNames: [String] {
        readCluster(limitMilliseconds: 300)
        return knownNodeNames
    }

    /// The names of the nodes that are known without asking the cluster.
    var knownNodeNames: [String] {
        let names = ownNodes.map(\.label) + cluster.nodes.map(\.reading.label)
        return names.enumerated().filter { names.firstIndex(of: $0.element) == $0.offset }.map(\.element)
    }

    /// Resolves a name, address or node id; nil if it is unknown and not an address.
    func endpoint(named name: String) -> Endpoint? {
        if let own = ownNodes.first(where: { $0.name == name || $0.description == name }) { return own }
        if let shown = cluster.find(name) { return endpoint(of: shown) }
        readCluster()
        if let found = cluster.find(name) { return endpoint(of: found) }
        return name.contains(":") ? try? Endpoint(uri: name) : nil
    }

    /// The user's own endpoint for this node if there is one; otherwise the discovered one, with its label from the
    /// views and the prompt's database.
    private func endpoint(of node: ClusterNode) -> Endpoint {
        let named = ownNodes.filter { $0.name != NamedNodes.defaultName }
        if let own = named.first(where: { $0.description == node.endpoint.description }) { return own }
        var endpoint = node.endpoint
        endpoint.name = node.reading.label
        endpoint.database = prompt.database
        return endpoint
    }

    /// Queries the same nodes as the views. Ctrl-C cancels it.
    @discardableResult
    private func readCluster(
        limitMilliseconds: Int64? = nil
    ) -> (nodes: [ClusterNode], unaddressed: [PeerReading]) {
        let gatherer = ClusterGatherer(viewedNodes, memory: cluster)
        defer { gatherer.close() }
        if let limitMilliseconds {
            gatherer.limits.connectMilliseconds = limitMilliseconds
            gatherer.limits.silenceMilliseconds = limitMilliseconds
        }
        gatherer.isStopped = Self.isSignalled
        gatherer.relays = false
        let reading = gatherer.read()
        return (gatherer.nodes(of: reading), reading.unaddressed)
    }

    func run(_ words: [[UInt8]], onNodes name: String) -> Int32 {
        guard !words.isEmpty else { return fail("@\(name) must be followed by a command", ExitStatus.usage) }
        if words[0].first == UInt8(ascii: ":") {
            return fail(
                "@\(name) must be followed by a command of the server; :connect NODE goes to a node", ExitStatus.usage)
        }
        if name == "all" {
            let found = readCluster()
            defer { finishOutput() }
            return paged { run(words, on: found.nodes.map { endpoint(of: $0) }, unaddressed: found.unaddressed) }
        }
        if let target = endpoint(named: name) { return run(words, on: [target], unaddressed: []) }
        return fail(unknownNode: name)
    }

    /// A warning for the confirmation of A2.EXPEL if the target still answers; otherwise nil. Its peers cannot
    /// distinguish a stopped node from one behind a network partition.
    func lossOfExpulsion(_ words: [[UInt8]]) -> String? {
        let texts = words.prefix(2).map { String(decoding: $0, as: UTF8.self) }
        guard texts.count == 2, texts[0].uppercased() == "A2.EXPEL", let target = endpoint(named: texts[1]),
            let other = try? connection(to: target, limitMilliseconds: 2000),
            let text = (try? other.call("INFO", "clients", "a2"))?.text
        else { return nil }
        let info = InfoText(text)
        let unsent = String(humanBytes: Int(info.integer("a2_silent_pending_bytes") ?? 0))
        return
            ". \(target.label) STILL ANSWERS, and has \(info["connected_clients"] ?? "?") connections and \(unsent) of "
            + "unreplicated writes. These and its later writes would be lost; 'a2 cluster remove' is safe"
    }

    func fail(unknownNode name: String) -> Int32 {
        do { try throwOnSignal() } catch { return failed(error) }
        return fail("there is no node '\(name)'; known: " + nodeNames.joined(separator: ", "), ExitStatus.usage)
    }

    /// Runs on each node in turn. A node that does not answer shows the reason instead of a reply.
    private func run(_ words: [[UInt8]], on targets: [Endpoint], unaddressed: [PeerReading]) -> Int32 {
        var status = ExitStatus.success
        var count = 0
        var isAllowed = false
        func show(_ reply: ReplyValue, from node: String) {
            count += 1
            if format == .json {
                output.append((count == 1 ? "{" : ",") + JSONSpelling.quoted(node) + ":")
                return JSONFormat(output: output).write(reply)
            }
            if targets.count + unaddressed.count > 1 { output.append(painted: style.dim("\(node):") + "\n") }
            self.show(reply, of: words)
        }
        for target in targets {
            do {
                try throwOnSignal()
                let other = try connection(to: target)
                if !isAllowed, let refusal = try refusal(of: words, on: other) {
                    return fail(refusal, ExitStatus.negative)
                }
                isAllowed = true
                let reply = try ask(words, on: other)
                if reply.isError { status = ExitStatus.negative }
                show(reply, from: target.label)
            } catch {
                others[OtherNode(target)] = nil
                guard case .client(let reason) = error else { return failed(error) }
                cluster.forget(target.description)
                status = reason.exitStatus
                show(.error(Array("\(reason)".utf8)), from: target.label)
            }
        }
        for peer in unaddressed {
            status = ExitStatus.network
            let reason = "its peers do not know its client address: name it with --node"
            show(.error(Array(reason.utf8)), from: peer.name.isEmpty ? "node \(peer.id)" : peer.name)
        }
        if format == .json { output.append("}\n") }
        finishOutput()
        return status
    }

    func connection(to node: Endpoint, limitMilliseconds: Int? = nil) throws(CallFailure) -> Connection {
        if let known = others[OtherNode(node)], known.isOpen, known.repliesAwaited == 0 {
            // A read detects whether it was closed meanwhile.
            if (try? known.receive()) != nil || known.isOpen { return known }
        }
        do {
            let made = try Connection(
                node, protocolVersion: version, timeoutMilliseconds: limitMilliseconds ?? timeoutMilliseconds,
                clientName: Self.clientName,
                isGivenUp: Self.isSignalled)
            others[OtherNode(node)] = made
            return made
        } catch {
            try throwOnSignal()
            throw .client(error)
        }
    }
}

/// The cache key of an `@name` connection. The prompt's database may change between uses.
struct OtherNode: Hashable {
    private let address: String
    private let database: Int

    init(_ endpoint: Endpoint) {
        address = endpoint.description
        database = endpoint.database
    }
}
