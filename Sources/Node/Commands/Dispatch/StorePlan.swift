/// Predicts the work of a `copiesElements` command from its arguments and key sizes. A wrong prediction only costs
/// time: the handler decides, and uses a `PreparedStore` only if it is for the key being written.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

public struct StorePlan {
    /// The argument indexes of the source keys.
    public private(set) var sources: [Int] = []
    /// The key that the command writes. Nil if the result cannot be prepared.
    public private(set) var destination: KeyHandle?
    /// The result is an unchanged copy of the source.
    public private(set) var isCopy = false

    /// Accesses no key, so it needs no partition lock.
    public init(_ call: borrowing Invocation) {
        let name = ByteView(call.command.pointee.name)
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            if spec.readsValue { sources.append(index) } else { destination = call.key(index) }
        }
        if name.equalsIgnoringCase("sort") {
            // SORT's result cannot be prepared if it has a BY or GET pattern, which may name any key.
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

    /// Refuses to write many elements under a very long key name. The caller holds the partition locks.
    public static func requireShortName(for call: borrowing Invocation) throws(CommandError) {
        var destination = 0
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            if !spec.readsValue { destination = index }
        }
        try call.requireShortName(at: destination, writes: elements(of: call))
    }

    /// Requests the log space and the memory for the result. A prepared store already has a grant, and SORT requests
    /// memory as it goes. The caller holds the partition locks.
    public static func requireMemory(for call: borrowing Invocation) throws(CommandError) {
        if call.command.pointee.reach == .sort { return }
        let plan = StorePlan(call)
        try call.requireLogSpace(bytes: plan.result(of: call).bytes)
        if !call.hasPreparedStore { try call.requireGrant(bytes: plan.neededBytes(for: call, inParts: false)) }
    }

    /// The memory that the command needs. The result exists as cells and as records, and a computed one also in the
    /// form that the handler builds. With `inParts`, the sources are copied too. The caller holds the partition locks.
    public func neededBytes(for call: borrowing Invocation, inParts: Bool) -> Int {
        let result = result(of: call)
        let copyBytes = result.count * Self.bytesPerCopiedElement + 3 * result.bytes
        // A string takes one more copy at a peer; see `requireMemory(valueBytes:)`.
        if isCopy, result.count == 0 { return copyBytes + result.bytes }
        return isCopy ? copyBytes : 2 * copyBytes + (inParts ? 3 * result.sourceBytes : 0)
    }

    /// Estimates the result's element count and size from above, and gives the size of all sources. All are 0 without a
    /// `destination`.
    private func result(of call: borrowing Invocation) -> (count: Int, bytes: Int, sourceBytes: Int) {
        guard destination != nil else { return (0, 0, 0) }
        var count = 0
        var bytes = 0
        for source in sources {
            count += call.key(source).peekCollection()?.count ?? 0
            bytes += call.key(source).footprintBytes
        }
        let wanted = isCopy ? count : max(Self.elements(of: call), 0)
        return (wanted, wanted >= count ? bytes : (bytes / count + 1) * wanted, bytes)
    }

    private static var bytesPerCopiedElement: Int { 96 }

    /// Estimates how many elements the command reads. The caller holds the partition locks.
    public static func elements(of call: borrowing Invocation) -> Int {
        var first = -1
        var fewest = Int.max
        var all = 0
        call.command.pointee.forEachKey(call.arguments) { index, spec in
            guard spec.readsValue else { return }
            let count = call.key(index).peekCollection()?.count ?? 0
            first = first < 0 ? count : first
            fewest = min(fewest, count)
            all += count
        }
        let operation = ByteView(call.command.pointee.name).dropFirst(1)
        if operation.equalsIgnoringCase("interstore") { return min(fewest, all) }
        if operation.equalsIgnoringCase("diffstore") { return first }
        return operation.equalsIgnoringCase("rangestore") ? call.storedRangeCount : all
    }
}

extension Invocation {
    /// Completes a STORE command from its prepared result. Returns false if there is none.
    public func storesPrepared(in index: Int, event: StaticString? = nil) -> Bool {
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
