/// Which target serves a rendered request, as a client of a Redis Cluster decides it.
import A2Base

public struct SlotRoutes: Sendable {
    /// By slot, the index of a target.
    private let targets: [UInt16]
    /// For each request of the plan, the number of arguments before its first key; nil if it has none.
    private let keyPositions: [Int?]

    public init(targets: [UInt16], keyPositions: [Int?]) {
        precondition(targets.count == Slots.count, "a slot without a target")
        self.targets = targets
        self.keyPositions = keyPositions
    }

    /// The index of the target that serves the request's first key; nil if it has no key, so that any target will do.
    @inline(__always)
    func target(of request: ByteView, command: Int) -> Int? {
        guard var argumentsLeft = keyPositions[command] else { return nil }
        var offset = 0
        while true {
            let isArgument = request[offset] == UInt8(ascii: "$")
            var length = 0
            offset += 1
            while request[offset] != UInt8(ascii: "\r") {
                length = length * 10 + Int(request[offset] - UInt8(ascii: "0"))
                offset += 1
            }
            offset += 2
            guard isArgument else { continue }
            if argumentsLeft == 0 { return Int(targets[Slots.slot(of: request.slice(offset, length))]) }
            argumentsLeft -= 1
            offset += length + 2
        }
    }
}
