/// The home's side of forwarding: runs the requests of one client of another node, with a session of its own.
///
/// The commands pass admission like those of any client, so they may have to wait. A request stops at the first item
/// whose partition takes no clients here, or that comes too soon after a restart, and is never forwarded further. It
/// also stops once its replies are large.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2RESP
import Synchronization

public final class HostedSession {
    /// The state of a command that has been offered to the loop.
    public enum Progress {
        case finished, suspended
        /// The command has not started, and has to be offered again.
        case postponed
    }

    public typealias Start = (Command.Reference, Arguments) -> Progress

    private let node: Node
    private let session: UnsafeMutablePointer<Session>
    private let reply: UnsafeMutablePointer<ReplyWriter>
    private var request: ForwardedRequest?
    private var body = BodyReader()
    /// The start of the next item in the body.
    private var offset = 0
    /// For each item that has ended, the offset in the output at which its reply ends.
    private var replyEnds: [Int] = []
    private var isItemRunning = false
    /// Set when the rest of the request must not run here: the ending to report to the origin. Otherwise nil.
    private var ending: ForwardedReply.Ending?
    public var scriptCalls: ScriptCalls = []
    /// The command that undoes a blocking pop, in case its client has disconnected; empty if there is none.
    public var restitution: [[UInt8]] = []

    public static let relayedReplyBytesMax = 16 << 20

    public init(_ session: UnsafeMutablePointer<Session>, _ reply: UnsafeMutablePointer<ReplyWriter>, on node: Node) {
        self.session = session
        self.reply = reply
        self.node = node
    }

    public var reportsCalls: Bool { request?.context.reportsCalls == true }
    public var isRelayed: Bool { request?.isRelayed == true }
    public var hasRequest: Bool { request != nil }
    public var hasStartedItems: Bool { isItemRunning || !replyEnds.isEmpty }
    public var memoryBytes: Int { request?.body.count ?? 0 }

    /// The partition of the item that is next or under way. Nil if no item is left, if the request is not addressed by
    /// slots, or if it is being routed again.
    public var partition: Int? {
        guard let request, request.extent == .slots, !request.isRoutedAgain, replyEnds.count < request.slots.count
        else { return nil }
        return Int(request.slots[replyEnds.count]) / Slots.perPartition
    }

    /// The slots of the items that follow the one that is next or under way.
    public var laterSlots: ArraySlice<UInt16> { request?.slots.dropFirst(replyEnds.count + 1) ?? [] }

    /// Starts a request. `codeVersions` returns the version vector of the stored function libraries, or nil while
    /// reading it would block.
    public func begin(_ request: ForwardedRequest, restorer: SessionRestorer, codeVersions: () -> VersionVector?) {
        precondition(self.request == nil, "a session has two requests")
        self.request = request
        offset = 0
        ending = nil
        session.pointee.spread.scope = request.extent.scope
        session.pointee.spread.strongAtOrigin = request.context.strongConverted
        session.pointee.spread.originCountsStrongKeys = request.context.countsStrongKeys
        session.pointee.spread.isRoutedAgain = request.isRoutedAgain
        session.pointee.spread.seesWholeKeyspace = !request.isRelayed
        guard restorer.restore(request.context, to: session, reply: reply) else {
            ending = .finished
            return
        }
        if !request.context.loadScripts(on: node) { ending = .needsScripts }
        // Run nothing until the origin's FUNCTION LOAD has been replicated here. The origin sends the request again.
        let needed = request.context.codeVersions
        if !needed.stamps.isEmpty, codeVersions()?.covers(needed) != true { ending = .finished }
    }

    /// Runs items until one has to wait; call again after that wait. Returns whether the request has ended. `served`
    /// are the partitions that take clients here, `unwatch` ends the session's watch, and `start` offers a command to
    /// the loop.
    public func run(served: PartitionSet, unwatch: () -> Void, start: Start) -> Bool {
        guard let request else { return false }
        return request.body.withView { bytes in
            while true {
                if exchange(&isItemRunning, with: false) { replyEnds.append(reply.pointee.outputBytes) }
                guard ending == nil, replyEnds.count < request.slots.count, offset < bytes.count,
                    !reply.pointee.hasOverflowed, reply.pointee.outputBytes <= ForwardedReply.bytesMax,
                    isServed(request, served)
                else { return true }
                body.begin(bytes.dropFirst(offset))
                let progress = startItem(request, unwatch: unwatch, start: start)
                if progress == .postponed { return ending != nil }
                offset += body.bytes.offset
                isItemRunning = true
                if progress == .suspended { return false }
            }
        }
    }

    private func isServed(_ request: ForwardedRequest, _ served: PartitionSet) -> Bool {
        switch request.extent {
        case .slots: partition.map(served.contains) ?? true
        case .served(let partitions): partitions.isSubset(of: served)
        case .written, .wholeNode: true
        }
    }

    private func startItem(_ request: ForwardedRequest, unwatch: () -> Void, start: Start) -> Progress {
        guard let item = body.nextItem() else { return .finished }
        session.pointee.spread.confinement =
            request.isRoutedAgain ? .anyKey : .slot(Int(request.slots[replyEnds.count]))
        track(isRead: item.flags.contains(.isTracked), skipsOwnWrites: request.context.quietClient != 0)
        var progress = Progress.finished
        body.read(
            item, session: session, reply: reply, holdsWatch: !session.pointee.watchedPartitions.isEmpty,
            endWatch: unwatch, refusal: { refusal(of: $0, isQueued: item.isTransaction, request) },
            perform: { step, command, arguments in
                if case .refuse(let error) = step { return error.text.withView { reply.pointee.error($0) } }
                guard let command else { return }
                let flags = session.pointee.transaction?.flags ?? command.pointee.flags
                progress = stopsForRecovery(flags) ? .postponed : start(command, arguments)
            })
        // Leave a suspended transaction alone, because the script thread is still using the session.
        if item.isTransaction, progress != .suspended { _ = session.pointee.endTransaction() }
        return progress
    }

    /// Ends the request and returns true if the command may write while this node is still recovering from a restart.
    /// The origin then routes the write again, instead of passing LOADING on to its client. This is needed because the
    /// link can open before the origin hears that the node rejects writes.
    private func stopsForRecovery(_ flags: CommandFlags) -> Bool {
        guard flags.mayWrite, !node.admitsPlainly(.write), node.shutGate == .recovering else { return false }
        ending = .finished
        return true
    }

    private func refusal(of command: Command.Reference, isQueued: Bool, _ request: ForwardedRequest) -> CommandError? {
        let isSupported =
            switch request.extent {
            case .slots:
                command.pointee.hasKeys || request.isRoutedAgain
                    || isQueued && [.anyNode, .select].contains(command.pointee.reach)
            case .served, .written: !isQueued && command.pointee.spread.needsSeveralNodes
            case .wholeNode: !isQueued && command.pointee.flags.contains(.relayable)
            }
        guard isSupported else { return .unsupportedElsewhere }
        return request.isRelayed && request.context.database >= node.clientDatabaseCount ? .databaseOutOfRange : nil
    }

    /// Sets up client tracking for the next item. NOLOOP needs it for writes too, because writes are attributed only to
    /// a session that tracks.
    private func track(isRead: Bool, skipsOwnWrites: Bool) {
        guard isRead || skipsOwnWrites || session.pointee.tracking != nil, session.pointee.tracking?.mode != .broadcast
        else { return }
        if session.pointee.tracking?.skipsOwnWrites != skipsOwnWrites {
            setTracking(.optIn, skipsOwnWrites: skipsOwnWrites)
        }
        session.pointee.tracking?.hasException = isRead
    }

    /// Sets the session's BCAST tracking options. Nil ends all of its tracking.
    public func subscribe(_ broadcast: BroadcastTracking?) {
        guard let broadcast else { return node.listeners.tracking.set(nil, of: session) }
        setTracking(.broadcast, prefixes: broadcast.prefixes, skipsOwnWrites: broadcast.skipsOwnWrites)
    }

    private func setTracking(_ mode: Tracking.Mode, prefixes: [[UInt8]] = [], skipsOwnWrites: Bool) {
        var tracking = Tracking()
        tracking.mode = mode
        tracking.prefixes = prefixes
        tracking.skipsOwnWrites = skipsOwnWrites
        node.listeners.tracking.set(tracking, of: session)
    }

    /// Ends the request early. Call when the item under way has been withdrawn before it had any effect; it gets no
    /// reply.
    public func stop(_ ending: ForwardedReply.Ending = .finished) {
        isItemRunning = false
        self.ending = ending
    }

    /// Shifts the recorded ends of replies after one reply was replaced by another. Call when the output ends with the
    /// new reply, before the later replies are appended again.
    public func noteReplacedReply(endingAt formerEnd: Int) {
        let growth = reply.pointee.outputBytes - formerEnd
        for index in replyEnds.indices where replyEnds[index] >= formerEnd { replyEnds[index] += growth }
    }

    /// The notice for the origin that the command has blocked.
    public static func blocked(_ waiter: Waiter) -> ForwardedMessage.Content {
        var body = ByteBuffer()
        body.appendPlainItemFlags()
        waiter.command.forEach { body.append(command: $1) }
        return .blocked(timeoutMilliseconds: waiter.timeoutMilliseconds, body: body.array)
    }

    /// Ends the request and builds its reply. Call when `run` has returned true and the replies may leave the node.
    public func finish() -> ForwardedReply {
        var answer = ForwardedReply(ending ?? .finished)
        answer.database = session.pointee.database
        answer.restitution = exchange(&restitution, with: [])
        answer.scriptCalls = exchange(&scriptCalls, with: [])
        let output = reply.pointee.takeAll()
        if reply.pointee.hasOverflowed || output.count > BodyReader.bytesMax / 2 {
            answer.ending = .overflowed
        } else {
            var counted = ByteBuffer(capacity: output.count + 5 * replyEnds.count + 16)
            output.withView { output in
                var start = 0
                for end in replyEnds {
                    counted.appendCounted(output.slice(start, end - start))
                    start = end
                }
            }
            answer.replies = counted.array
        }
        reply.pointee.buffer.shrink(to: 1 << 12)
        replyEnds.removeAll(keepingCapacity: replyEnds.count <= 64)
        request = nil
        session.pointee.keyMigration = nil
        return answer
    }
}

/// The former and the next home's part in a handover; see `RouteTable`.
public struct HandoverService {
    private struct Question {
        let link: LinkEnd
        let message: ForwardedMessage
        let until: MonotonicTime
    }

    private var questions: [Question] = []

    private static let waitMillisecondsMax: Int64 = 1000

    public init() {}

    public var isIdle: Bool { questions.isEmpty }

    public mutating func add(_ message: ForwardedMessage, from link: LinkEnd, now: MonotonicTime) {
        questions.append(Question(link: link, message: message, until: now + Self.waitMillisecondsMax))
    }

    /// Removes the questions that can be answered or have timed out, and returns their answers. `versions` gives a
    /// partition's version vector, or nil while the partition is locked for long.
    public mutating func answers(now: MonotonicTime, versions: (Int) -> VersionVector?) -> [(
        link: LinkEnd, message: ForwardedMessage
    )] {
        var messages: [(link: LinkEnd, message: ForwardedMessage)] = []
        questions.removeAll { question in
            let isLate = now >= question.until
            let answer: ForwardedMessage.Content
            switch question.message.content {
            case .askVersions(let partitions):
                var found: [Int: VersionVector] = [:]
                partitions.forEach { found[$0] = versions($0) }
                guard found.count == partitions.count || isLate else { return false }
                answer = .versions(found)
            case .awaitVersions(let wanted):
                let hasCaughtUp = wanted.allSatisfy { versions($0.key)?.covers($0.value) == true }
                guard hasCaughtUp || isLate else { return false }
                answer = hasCaughtUp ? .caughtUp : .stillBehind
            default: return true
            }
            messages.append((question.link, ForwardedMessage(id: question.message.id, answer)))
            return true
        }
        return messages
    }
}
