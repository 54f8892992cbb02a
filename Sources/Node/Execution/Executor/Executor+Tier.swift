/// The executor's part in the tier: it spills under memory pressure, and lists the cold values that work will need.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire

extension Executor {
    /// Moves values to the tier to bring memory down to `level`. No partition may be locked.
    @discardableResult @inline(never)
    public mutating func spill(downTo level: Spiller.Level, waitsForDisk: Bool = false) -> Spiller.Outcome {
        var spiller = exchange(&self.spiller, with: Spiller())
        func lend(_ index: Int, to body: (UnsafeMutablePointer<Partition>) -> Void) {
            guard acquireUnlessParked(index) else { return }
            body(node.partitions[index])
            // While loading, return the memory at once: upkeep gets a quarter of a loop's time, too little to keep up
            // with a join.
            if node.isLoading { node.partitions[index].returnSpilledMemory() }
            locking.release(index)
        }
        let count = Slots.partitionCount
        let outcome =
            waitsForDisk
            ? spiller.finish(on: node, downTo: level, partitionCount: count, context, lend: lend)
            : spiller.run(on: node, downTo: level, partitionCount: count, context, lend: lend)
        self.spiller = spiller
        return node.memory.noteSpilling(outcome, nowMilliseconds: context.pointee.wallMilliseconds)
    }

    /// Spills values if memory is above the level for writers. Call, with no partition locked, after adding data that
    /// bypassed `Admission`.
    @inline(__always)
    public mutating func spillIfPressed() {
        if node.memory.hasTier, node.memory.isAbove(.writer) { spill(downTo: .writer) }
    }

    /// One slice of background spilling. Returns whether it is worth repeating at once.
    public mutating func spillExcess() -> Bool {
        node.memory.hasTier && spill(downTo: .upkeep) == .unfinished && node.memory.tier?.room == .available
    }

    /// Adds the cold keys that a command names. A strong keyspace's runner locks nothing here.
    public func addColdKeys(
        of command: Command.Reference, _ arguments: Arguments, database: Int, to request: inout ColdRequest
    ) {
        guard command.pointee.hasKeys, command.pointee.accepts(argumentCount: arguments.count) else { return }
        command.pointee.forEachKey(arguments) { position, spec in
            let need = command.pointee.need(of: spec, in: arguments)
            let index = partitions.index(of: arguments[position])
            guard need != .none, !request.isFull, !reserved.contains(index) else { return }
            locking.acquire(index)
            request.add(arguments[position], database: database, need: need, in: partitions[index])
            locking.release(index)
        }
    }

    /// Waits for the cold values that a peer's frames change.
    @inline(never)
    public func fetchColdValues(forFrames frames: ByteView) -> ColdFetch? {
        node.memory.tier?.fetch(forFrames: frames, bytesMax: node.memory.share(of: .readAhead)) { index, body in
            guard acquireUnlessParked(index) else { return }
            body(partitions[index])
            locking.release(index)
        }
    }

    /// Waits for the cold values that any join of a state into the partition reads.
    func fetchColdValues(forJoinOf partition: Int) -> ColdFetch? {
        guard let store = node.memory.tier else { return nil }
        var prefetch = JoinPrefetch(bytesMax: node.memory.share(of: .readAhead))
        while !slice(of: partition, { prefetch.step(in: partitions[partition], bucketsMax: 1024) }) {}
        return store.fetch(prefetch.request)
    }
}

extension ColdStore {
    /// Waits for the cold values that frames change. The frames may be malformed or incomplete. `lend` calls its
    /// closure with the partition of that index, locked, unless the partition is unavailable.
    @inline(never)
    func fetch(
        forFrames frames: ByteView, bytesMax: Int, lend: (Int, (UnsafeMutablePointer<Partition>) -> Void) -> Void
    ) -> ColdFetch? {
        var request = ColdRequest(bytesMax: bytesMax)
        var rest = frames
        while let frame = FrameCodec.peek(rest) {
            rest = rest.dropFirst(frame.byteCount)
            lend(frame.partition) { request.add(keysOf: frame.records, in: $0) }
        }
        return fetch(request)
    }
}

extension UnsafeMutablePointer<Partition> {
    /// Compacts the partition after a step of spilling. This can take milliseconds, so no client may be waiting.
    func returnSpilledMemory() {
        while pointee.freeAbandoned(bucketsMax: 4096) {}
        // Finish the pass now. It holds part of its partition twice, so passes in all partitions at once would exceed
        // the limit.
        while pointee.compact(stepsMax: 4096) {}
    }
}
