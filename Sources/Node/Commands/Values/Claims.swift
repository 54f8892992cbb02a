/// Notes the cells that a client has read before it writes, so that a concurrent write counts as a conflict.
import A2Base
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

extension Invocation {
    /// The client for which the command runs, which may be a blocked one.
    @inline(__always)
    public var clientID: UInt64 { serving?.pointee.waiter.client.client ?? session.id }

    /// For a command with `guardsScriptWrites`, before a script calls it.
    public func claimReadCells() {
        let group = ByteView(command.pointee.group)
        let first = key(1)
        if first.isStandalone { return }
        if group.equalsIgnoringCase("hash") {
            for index in 2..<arguments.count {
                first.claim(.lost, element: arguments[index], needsValue: true, by: clientID)
            }
        } else if group.equalsIgnoringCase("string") {
            for index in 1..<arguments.count { key(index).claim(.lost, needsValue: true, by: clientID) }
        } else {
            for index in 1..<arguments.count where !key(index).exists { key(index).claim(.granted, by: clientID) }
        }
    }
}
