/// Loads a state into an empty partition piece by piece, so that its thread can do other work in between.
///
/// Each piece ends with a whole slice. Nothing else may use the partition until `finish`.
import A2Base
import A2CRDT

public struct StateLoader {
    private let partition: UnsafeMutablePointer<Partition>
    /// The encoded head, which makes each piece a state that can be validated by itself.
    private var head: [UInt8] = []
    /// Nil before the first piece, and if the sender had applied no write when it began the state.
    private(set) var joiner: StateJoiner?
    /// The bounds `latestWrite` and `latestStamp` of `StateDocument`, over the pieces loaded so far.
    private(set) var latestWrite = Stamp.zero
    private(set) var latestStamp = Stamp.zero
    private(set) var hasEnd = false

    public init(into partition: UnsafeMutablePointer<Partition>) {
        precondition(
            partition.pointee.keyCount == 0 && partition.pointee.versions.stamps.isEmpty, "a snapshot loaded over keys")
        self.partition = partition
    }

    /// False before the first piece, and if the sender had applied no write when it began the state.
    public var hasWrites: Bool { joiner != nil }

    /// Whether the last byte is the tag that ends a slice. A piece that is cut within a slice can pass by chance.
    public static func endsWithSlice(_ piece: ByteView) -> Bool { piece.raw.last == StateExport.Tag.endOfSlice }

    /// Validates one piece and joins its slices into the partition. The first piece must begin with the state's head.
    public mutating func load(_ piece: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>) throws(StateFailure)
    {
        var slices = piece
        if head.isEmpty {
            let reader = try StateReader(piece, databases: partition.pointee.databaseCount)
            head = piece.slice(0, reader.offset).array
            slices = piece.dropFirst(reader.offset)
            let known = partition.pointee.causal.stateContext
            if !known.hasApplied(reader.head.context) {
                joiner = StateJoiner(
                    head: reader.head, known: known, keepsNames: false, partition: partition, context: context)
            }
        }
        if hasEnd { throw .malformed }
        hasEnd = slices.raw.last == StateExport.Tag.endOfState
        var state = ByteBuffer(capacity: head.count + slices.count + 1)
        state.append(head)
        state.append(slices)
        if !hasEnd { StateExport.endState(into: &state) }
        try join(state.view, context)
        state.removeAll()
    }

    private mutating func join(_ state: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>)
        throws(StateFailure)
    {
        let document = try StateDocument(state, databases: partition.pointee.databaseCount)
        latestWrite = max(latestWrite, document.latestWrite)
        latestStamp = max(latestStamp, document.latestStamp)
        partition.pointee.causal.clock.observe(latestWrite)
        joiner?.context = context
        for slice in document.slices { joiner?.join(slice) }
    }

    /// Updates the entries of the collections loaded so far, and closes the small ones. Call between two pieces, before
    /// keys of the partition are spilled.
    public func closeCollections() { partition.pointee.settleTouched(latestWrite) }

    public mutating func finish(_ context: UnsafeMutablePointer<ExecutionContext>) throws(StateFailure) {
        guard hasEnd else { throw .malformed }
        joiner?.context = context
        joiner.take()?.finish(latestWrite: latestWrite)
        partition.pointee.causal.resumeOwnWrites()
    }

    /// Call instead of `finish` before the partition is destroyed.
    public func abandon() { partition.pointee.settleTouched(latestWrite) }
}
