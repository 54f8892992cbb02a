/// Fetches the state of a strong keyspace from its owner, in the pieces that `KeyspaceExports` describes.
import A2Base
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient
import A2Strong
import A2ToolSupport

struct KeyspaceDownload {
    let definition: KeyspaceDefinition
    let connection: Connection

    private static let attemptsMax = 5

    func state() throws(ToolFailure) -> [UInt8] {
        for attempt in 1... {
            do throws(ToolFailure) { return try load() } catch {
                // Release 0.11 exports a keyspace only as a whole.
                if error.description.hasSuffix("ERR syntax error") { break }
                guard error.description.contains("TRYAGAIN"), attempt < Self.attemptsMax else { throw error }
                MachineFacts.pause(milliseconds: 500)
            }
        }
        return try connection.export("KEYSPACE", definition.name)
    }

    private func load() throws(ToolFailure) -> [UInt8] {
        let id = Entropy.seed >> 1
        let state = KeyspaceState(definition)
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        var entries: [[UInt8]] = []
        for number in 0... {
            let piece =
                try connection.toolReply(["A2.EXPORT", "KEYSPACE", definition.name, "\(id)", "\(number)"]).elements
                ?? []
            guard piece.count >= 2, let slice = piece[1].bytes else {
                throw .refused("\(connection.endpoint) sent an unexpected reply to A2.EXPORT")
            }
            entries += piece.dropFirst(2).compactMap(\.bytes)
            if piece[0].integer == 1 { break }
            do throws(ReplayFailure) { try state.follow(.load(slice), &context) } catch { throw damage(error) }
        }
        do throws(ReplayFailure) {
            try state.follow(.finishLoading, &context)
            for entry in entries {
                try entry.withView { (entry) throws(ReplayFailure) in try state.replay(exported: entry, &context) }
            }
        } catch { throw damage(error) }
        state.partition.pointee.exportOwnStamps()
        return try state.exportInUnixTime(offset: state.offsetMilliseconds)
    }

    private func damage(_ failure: ReplayFailure) -> ToolFailure {
        .corrupt("the export of keyspace \(definition.name) contains \(failure)")
    }
}
