/// Replies that arrive later, from any thread, and still reach the client in the order of its commands.
import Base
import Commands
import NodeState
import RESP

/// The reserved place of one reply.
struct PendingReply: Sendable {
    let client: ClientAddress
    let number: Int
    let mailbox: Mailbox<LoopMessage>

    /// To be called once, on any thread. Has no effect if the client has disconnected.
    func complete(closing closes: Bool = false, _ write: (inout ReplyWriter) -> Void) {
        var writer = ReplyWriter(capacity: 64)
        write(&writer)
        mailbox.post(.reply(self, bytes: writer.takeAll(), closes: closes))
    }

    /// OK, or the error.
    func complete(failure: String?) {
        complete { if let failure { $0.error(failure) } else { $0.ok() } }
    }
}

/// Runs the commands that admission routes away from this node. Until data is sharded, only tests have one.
struct Forwarder: Sendable {
    let partitions: PartitionSet
    /// Called on the loop, so it must not block.
    let start: @Sendable (_ command: [[UInt8]], PendingReply) -> Void
}

/// The pending replies of one connection.
///
/// Later commands write their replies to the connection's writer as usual. Before anything is sent, `setAside` moves
/// those bytes into the queue, where they stay until all earlier replies are complete.
struct ReplyQueue {
    private struct Place {
        var reply: [UInt8]?
        var following: [UInt8] = []
    }

    private var places: ArraySlice<Place> = []
    private var firstNumber = 0
    /// The position of the first pending reply in the writer; nil while no later command may run.
    private var start: ReplyWriter.Mark?
    private(set) var bytes = 0

    /// With so many pending replies the connection's next commands wait.
    private static let placesMax = 1024

    var isEmpty: Bool { places.isEmpty }
    var isFull: Bool { places.count >= Self.placesMax }

    /// Returns the number of the place.
    mutating func reserve(in writer: UnsafeMutablePointer<ReplyWriter>, blocksPipeline: Bool) -> Int {
        setAside(from: writer)
        start = blocksPipeline ? nil : writer.pointee.mark
        places.append(Place())
        return firstNumber + places.count - 1
    }

    @inline(__always)
    mutating func setAside(from writer: UnsafeMutablePointer<ReplyWriter>) {
        guard let start else { return }
        let later = writer.pointee.take(from: start)
        bytes += later.count
        places[places.endIndex - 1].following += later
    }

    /// Appends to the writer all replies that no longer wait for an earlier one.
    mutating func complete(_ number: Int, with reply: [UInt8], in writer: UnsafeMutablePointer<ReplyWriter>) {
        guard number >= firstNumber else { return }
        setAside(from: writer)
        let index = places.startIndex + number - firstNumber
        assert(places[index].reply == nil, "a reply was completed twice")
        places[index].reply = reply
        bytes += reply.count
        while let place = places.first, let reply = place.reply {
            places.removeFirst()
            firstNumber += 1
            bytes -= reply.count + place.following.count
            for part in [reply, place.following] { part.withView { writer.pointee.append(encoded: $0) } }
        }
        if places.isEmpty { removeAll() } else if start != nil { start = writer.pointee.mark }
    }

    /// Replies that are completed afterwards are dropped.
    mutating func removeAll() { self = ReplyQueue(firstNumber: firstNumber + places.count) }

    init(firstNumber: Int = 0) { self.firstNumber = firstNumber }
}
