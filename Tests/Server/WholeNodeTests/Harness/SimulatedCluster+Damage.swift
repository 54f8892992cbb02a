/// A file of a stopped node is damaged, and the operator does what a2-guarantees(7) says for its kind.
import A2RESP
import A2RESPClient
import A2Simulator

enum DamagedFile: CaseIterable {
    case log, snapshot, manifest, identity, votersLog, votersSnapshot, checkpoint, voter

    fileprivate func includes(_ path: String) -> Bool {
        let isOfKeyspace = path.hasPrefix("/data/strong/") && !path.contains(".damaged")
        return switch self {
        case .log: path.hasPrefix("/data/log/") && path.hasSuffix(".a2l")
        case .snapshot: path.hasPrefix("/data/snapshot/") && path.hasSuffix(".a2s")
        case .manifest: path == "/data/MANIFEST"
        case .identity: path == "/data/identity"
        case .votersLog: isOfKeyspace && path.hasSuffix(".a2l")
        case .votersSnapshot: isOfKeyspace && path.contains("/snapshot/")
        case .checkpoint: isOfKeyspace && path.hasSuffix("/checkpoint")
        case .voter: isOfKeyspace && path.hasSuffix("/voter")
        }
    }
}

extension SimDisk {
    func flipBit(at offset: Int, of path: String) {
        var contents = bytes(of: path) ?? []
        contents[offset] ^= 1 << UInt8(offset % 8)
        setBytes(contents, of: path)
    }
}

extension SimulatedCluster {
    /// Stops the node, damages one of its files, and recovers it. The stop is orderly, so the peers have all the node's
    /// writes, and none may be lost.
    func damageFile(of node: SimulatedNode) {
        guard survivesDiskLoss else { return }
        awaitPlacement()
        if random(below: 2) == 0 { client(node.id).call("SAVE") }
        changingPlacement {
            allowingErrors(["damaged", "corrupt", "unusable", "not started"], on: [node]) {
                disturbing(.crash, [node]) {
                    stop(node)
                    let kind = damage(node.machine.disk)
                    if !startsDespiteDamage(node) { repair(node, kind) }
                    awaitPlacement()
                    // The finding files-damaged asks for this.
                    ask(node, "SAVE")
                }
            }
        }
    }

    private func damage(_ disk: SimDisk) -> DamagedFile {
        func written(_ path: String) -> Int { disk.bytes(of: path)?.lastIndex { $0 != 0 }.map { $0 + 1 } ?? 0 }
        let paths = disk.paths.filter { written($0) > 0 }
        let kind = pick(DamagedFile.allCases.filter { paths.contains(where: $0.includes) })
        let path = pick(paths.filter(kind.includes))
        let offset = random(below: written(path))
        note("byte \(offset) of \(path) is damaged")
        disk.flipBit(at: offset, of: path)
        return kind
    }

    func startsDespiteDamage(_ node: SimulatedNode) -> Bool {
        start(node)
        node.process?.onExit = { _ in }
        wait { node.process?.state == .running ? client(node.id).call("A2.READY").errorText : nil }
        watchExit(of: node)
        return node.process?.state == .running
    }

    private func repair(_ node: SimulatedNode, _ kind: DamagedFile) {
        switch kind {
        case .log, .snapshot: node.options.append("repair-from-peers")
        case .manifest, .identity: replaceDisk(of: node)
        case .votersLog, .votersSnapshot, .checkpoint, .voter: fail("the damage of one keyspace stops node \(node.id)")
        }
        start(node)
        awaitReady([node])
        node.options.removeAll { $0 == "repair-from-peers" }
    }
}
