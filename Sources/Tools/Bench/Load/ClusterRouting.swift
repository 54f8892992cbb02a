/// `--cluster`: asks a server which nodes serve the slots, and where the requests have their keys.
import A2Base
import A2LoadGenerator
import A2RESP
import A2RESPClient
import A2ToolSupport

extension LoadPlan {
    /// The same load on the primaries of the first target's cluster; nil if that server has no slots.
    func routedBySlot() throws(ToolFailure) -> LoadPlan? {
        let first = targets[0]
        let connection = try ControlConnection(first)
        let reply = try connection.call("CLUSTER", "SLOTS")
        if let error = reply.errorText, !error.hasPrefix("ERR") {
            throw ToolFailure(1, "\(first.name): CLUSTER SLOTS: \(error)")
        }
        var plan = self
        plan.targets = []
        var owners = [UInt16?](repeating: nil, count: Slots.count)
        for range in (reply.elements ?? []).prefix(Slots.count).compactMap(\.elements) where range.count > 2 {
            guard let low = range[0].integer, let high = range[1].integer, 0 <= low, low <= high, high < Slots.count,
                let primary = range[2].elements, primary.count > 1, let port = primary[1].text.flatMap(UInt16.init)
            else { continue }
            let host = primary[0].text.flatMap { $0.isEmpty ? nil : $0 } ?? first.endpoint.host
            guard var endpoint = first.endpoint.sibling(Endpoint(host: host, port: port).description) else { continue }
            endpoint.database = first.endpoint.database
            let index = plan.targets.firstIndex { $0.endpoint == endpoint } ?? plan.targets.count
            if index == plan.targets.count { plan.targets.append(LoadTarget(endpoint, usesRESP3: first.usesRESP3)) }
            for slot in low...high { owners[Int(slot)] = UInt16(index) }
        }
        if plan.targets.isEmpty { return nil }
        if let slot = owners.firstIndex(of: nil) {
            throw ToolFailure(1, "\(first.name) knows no node for slot \(slot): repair the cluster")
        }
        let positions = try commands.map { request throws(ToolFailure) in
            try request.template.keyPosition(asking: connection)
        }
        plan.routes = SlotRoutes(targets: owners.compactMap { $0 }, keyPositions: positions)
        plan.takesTurns = true
        return plan
    }
}

extension CommandTemplate {
    /// The index of the first key, counting the arguments of all commands of the sequence; nil if there is no key.
    fileprivate func keyPosition(asking connection: ControlConnection) throws(ToolFailure) -> Int? {
        var passed = 0
        for arguments in commands where !isInline {
            // Each placeholder becomes 1000 plus the position of its argument, which is valid as a key and as a count.
            let words = arguments.enumerated().map { position, pieces in
                pieces.flatMap { piece in
                    if case .text(let text) = piece { text } else { Array("\(1000 + position)".utf8) }
                }
            }
            let reply = try connection.call([Array("COMMAND".utf8), Array("GETKEYS".utf8)] + words)
            if let key = reply.elements?.first?.bytes, let position = words.dropFirst().firstIndex(of: key) {
                return passed + position
            }
            passed += arguments.count
        }
        return nil
    }
}
