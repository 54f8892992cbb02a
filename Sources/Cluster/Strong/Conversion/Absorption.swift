/// ADOPT with REPLACE, whose prefix covers other keyspaces. Keyspaces cannot overlap, so it releases those first. If a step fails,
/// the released ones adopt their keys again.
import A2Commands
import A2Consensus
import A2NodeState

struct Absorption {
    enum Step {
        case submit(KeyspaceRequest)
        case reply(String)
    }

    private enum Stage {
        case releasing(KeyspaceDefinition)
        case adopting
        case restoring(KeyspaceDefinition, failure: String)
    }

    private let whole: KeyspaceDefinition
    /// Of the covered keyspaces, for replies.
    private let names: String
    private var remaining: [Keyspace]
    private var released: [KeyspaceDefinition] = []
    private var stage = Stage.adopting

    /// Nil if the request covers no other keyspace, or one that the configuration would create again.
    init?(_ request: KeyspaceRequest, in contents: KeyspaceDirectory.Contents) {
        guard case .replace(let whole) = request, !contents.declared.contains(where: whole.covers)
        else { return nil }
        let others = contents.map.keyspaces.map(\.definition)
        guard !others.contains(where: { $0.covers(whole) || $0.name == whole.name && !whole.covers($0) }) else {
            return nil
        }
        self.whole = whole
        remaining = contents.map.keyspaces.filter { $0.isOpen && whole.covers($0.definition) }
        if remaining.isEmpty { return nil }
        names = remaining.map(\.definition.name).joined(separator: ", ")
    }

    mutating func nextRequest() -> KeyspaceRequest {
        guard let keyspace = remaining.popLast() else {
            stage = .adopting
            return .create(whole)
        }
        stage = .releasing(keyspace.definition)
        return .release(keyspace.id, pauseMilliseconds: (whole.adoption ?? ConversionOrder()).pauseMilliseconds)
    }

    mutating func step(after reply: String) -> Step {
        let hasFailed = reply.hasPrefix("-")
        // The conversion may still end either way, so no further step is safe.
        guard !reply.hasPrefix("-UNCERTAIN") else {
            return .reply("\(reply). Then ADOPT again those of \(names) that are missing")
        }
        switch stage {
        case .releasing(let definition) where !hasFailed:
            released.append(definition)
            return .submit(nextRequest())
        case .adopting where !hasFailed:
            return .reply("+OK it replaces " + names)
        case .releasing, .adopting: return restore(after: reply)
        case .restoring(_, let failure) where !hasFailed: return restore(after: failure)
        case .restoring(let definition, _):
            let lost = (released + [definition]).map { "\($0.name) (\($0.declaration))" }.joined(separator: ", ")
            return .reply("-ERR the keys of \(lost) are no longer strong, so ADOPT them again: \(reply.dropFirst())")
        }
    }

    private mutating func restore(after failure: String) -> Step {
        guard var definition = released.popLast() else { return .reply(failure) }
        definition.adoption = ConversionOrder(isForced: true)
        stage = .restoring(definition, failure: failure)
        return .submit(.create(definition))
    }
}
