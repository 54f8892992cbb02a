/// A blocking connection with a timeout, for the requests outside the measured load: setup, polling and checks.
import A2Base
import A2LoadGenerator
import A2RESP
import A2RESPClient
import A2ToolSupport

final class ControlConnection {
    let target: LoadTarget
    private let connection: Connection
    private let timeoutMilliseconds: Int

    init(_ target: LoadTarget, timeoutMilliseconds: Int = 10_000) throws(ToolFailure) {
        self.target = target
        self.timeoutMilliseconds = timeoutMilliseconds
        do {
            connection = try Connection(
                target.endpoint, protocolVersion: target.usesRESP3 ? .three : .two,
                timeoutMilliseconds: timeoutMilliseconds)
        } catch {
            throw ToolFailure.client(error)
        }
    }

    /// Error replies are returned, not thrown.
    func call(_ arguments: String...) throws(ToolFailure) -> ReplyValue { try call(arguments.map { Array($0.utf8) }) }

    func call(_ arguments: [[UInt8]]) throws(ToolFailure) -> ReplyValue {
        do {
            return try connection.call(arguments, timeoutMilliseconds: timeoutMilliseconds)
        } catch {
            throw ToolFailure.client(error)
        }
    }

    /// Sends A2.LINK to set this node's end of its links with another node to `state`, which is UP or BLOCK.
    func setLink(to nodeID: Int, _ state: String) throws(ToolFailure) {
        guard let error = try call("A2.LINK", "\(nodeID)", state).errorText else { return }
        throw ToolFailure(1, "\(target.name): A2.LINK \(nodeID) \(state): \(error)")
    }
}
