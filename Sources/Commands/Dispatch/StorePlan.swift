/// What a command that `copiesElements` is about to do, as far as its arguments and the sizes of its keys tell.
///
/// A wrong guess costs only time: the handler decides, and takes a `PreparedStore` only for the key that it writes.
import Base
import Engine
import NodeState
import RESP

public struct StorePlan {
    /// Indexes of arguments.
    public private(set) var sources: [Int] = []
    /// Nil where the result cannot be prepared.
    public private(set) var destination: KeyHandle?
    /// The result is the source as it is.
    public private(set) var isCopy = false

    /// Looks at no key, so no partition has to be lent.
    public init(_ call: borrowing Invocation) {
        let name = ByteView(call.command.pointee.name)
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            if spec.readsValue { sources.append(index) } else { destination = call.key(index) }
        }
        if name.equalsIgnoringCase("sort") {
            // A pattern may name any key.
            if (2..<call.arguments.count).contains(where: {
                call.arguments[$0].firstIndex(of: UInt8(ascii: "*")) != nil
            }) {
                destination = nil
            }
            return
        }
        isCopy = ByteView(call.command.pointee.group).equalsIgnoringCase("generic")
        if name.equalsIgnoringCase("move") {
            destination = (try? call.database(at: 2)).map { call.key(1).inDatabase($0) }
        } else if isCopy,
            let option = (2..<call.arguments.count - 1).last(where: { $0 > 2 && call.arguments.isWord($0, "db") })
        {
            destination = (try? call.database(at: option + 1)).map { call.key(2).inDatabase($0) }
        }
    }

    /// Refuses to write many elements under a very long name. The partitions are lent.
    public static func requireShortName(for call: borrowing Invocation) throws(CommandError) {
        var destination = 0
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            if !spec.readsValue { destination = index }
        }
        try call.requireShortName(at: destination, writes: elements(of: call))
    }

    /// About how many elements the command looks at. Its partitions are lent.
    public static func elements(of call: borrowing Invocation) -> Int {
        var (first, fewest, all) = (-1, Int.max, 0)
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            guard spec.readsValue else { return }
            let count = call.key(index).peekCollection()?.count ?? 0
            (first, fewest, all) = (first < 0 ? count : first, min(fewest, count), all + count)
        }
        let operation = ByteView(call.command.pointee.name).dropFirst(1)
        if operation.equalsIgnoringCase("interstore") { return min(fewest, all) }
        if operation.equalsIgnoringCase("diffstore") { return first }
        return operation.equalsIgnoringCase("rangestore") ? call.storedRangeCount : all
    }
}

extension Invocation {
    /// The whole of a STORE command whose result has been prepared. Returns whether there was one.
    func storesPrepared(in index: Int, event: StaticString? = nil) -> Bool {
        guard hasPreparedStore else { return false }
        let destination = key(index)
        let existed = destination.exists
        guard let count = destination.takePrepared() else { return false }
        if count == 0, existed { destination.notify(.generic, "del") }
        destination.peekCollection()?.notify(event ?? command.pointee.name)
        reply.integer(count)
        return true
    }
}
