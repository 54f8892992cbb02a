/// Injects one fault at a time into the cluster under test, and ends it again.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

enum Fault: String, CaseIterable, Sendable {
    case kill, pause, cut, handover, outage

    var needsLocalCluster: Bool { self != .cut && self != .handover }
}

final class FaultInjector {
    struct Event: Sendable {
        let fault: Fault
        let nodeIDs: [Int]
        let hitsOwner: Bool
        let startNanoseconds: Int64
    }

    private let nodes: [ConvergeNode]
    private let cluster: LocalCluster?
    private let keyspace: String?
    private var random: SeededRandom
    private(set) var events: [Event] = []
    /// The fault in progress, and the indexes of its nodes.
    private var current: (fault: Fault, victims: [Int])?

    init(_ nodes: [ConvergeNode], cluster: LocalCluster?, keyspace: String?, seed: UInt64) {
        self.nodes = nodes
        self.cluster = cluster
        self.keyspace = keyspace
        random = SeededRandom(seed: seed)
    }

    func begin(_ fault: Fault) throws(ToolFailure) {
        precondition(current == nil, "two faults at once")
        let owner = ownerIndex()
        let victims = victims(of: fault, owner: owner)
        current = (fault, victims)
        events.append(
            Event(
                fault: fault, nodeIDs: victims.map { nodes[$0].id }, hitsOwner: owner.map(victims.contains) ?? false,
                startNanoseconds: SystemClock.monotonicNanoseconds))
        switch fault {
        case .kill, .outage: for index in victims { cluster?.kill(index) }
        case .pause: for index in victims { cluster?.pause(index) }
        case .cut: try setLinks(of: victims, "BLOCK")
        case .handover: setOwner("\(nodes[victims[0]].id)")
        }
    }

    func end() throws(ToolFailure) {
        guard let (fault, victims) = current else { return }
        current = nil
        switch fault {
        case .kill, .outage: for index in victims { try cluster?.start(index) }
        case .pause: for index in victims { cluster?.resume(index) }
        case .cut: try setLinks(of: victims, "UP")
        case .handover: setOwner("AUTO")
        }
    }

    /// The indexes of the nodes that the fault strikes: usually the keyspace's owner, since its failure is the hard
    /// case, and sometimes its whole region. An outage strikes all; for a handover, this is the next owner.
    private func victims(of fault: Fault, owner: Int?) -> [Int] {
        let any = random.below(nodes.count)
        if fault == .outage { return Array(nodes.indices) }
        if fault == .handover { return [any == owner ? (any + 1) % nodes.count : any] }
        let victim = random.below(3) > 0 ? owner ?? any : any
        guard let size = cluster?.layout.nodesPerRegion, size < nodes.count, random.below(2) == 0 else {
            return [victim]
        }
        return Array(victim / size * size..<(victim / size + 1) * size)
    }

    private func ownerIndex() -> Int? {
        guard let keyspace else { return nil }
        let info = try? ControlConnection(nodes[0].target).call("A2.KEYSPACE", "INFO", keyspace)
        return nodes.firstIndex { Int64($0.id) == info?["owner"]?.integer }
    }

    /// A refusal is no failure: the chosen node may not be a voter, or may still be catching up.
    private func setOwner(_ owner: String) {
        guard let keyspace else { return }
        _ = try? ControlConnection(nodes[0].target).call("A2.KEYSPACE", "OWNER", keyspace, owner)
    }

    private func setLinks(of victims: [Int], _ state: String) throws(ToolFailure) {
        for (index, node) in nodes.enumerated() {
            let connection = try ControlConnection(node.target)
            for other in nodes.indices where victims.contains(other) != victims.contains(index) {
                try connection.setLink(to: nodes[other].id, state)
            }
        }
    }
}
