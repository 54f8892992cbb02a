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
import A2Strong
import Synchronization

/// Runs the commands of a `HostedSession`: an event loop, or the simulator.
public protocol CommandHost {
    /// The session's command is under way, or has to wait before it may start.
    var isSuspended: Bool { get }
    /// The partitions that take clients.
    var served: PartitionSet { get }
    /// False if the command has not started, and has to be offered again.
    func run(_ command: Command.Reference?, _ arguments: Arguments) -> Bool
    func unwatch()
    /// Nil while that would block.
    func versions(of partition: Int) -> VersionVector?
}

public final class HostedSession {
    private let node: Node
    private let session: UnsafeMutablePointer<Session>
    private let reply: UnsafeMutablePointer<ReplyWriter>
    private var request: ForwardedRequest?
    private var body = BodyReader()
    /// The start of the next item in the body.
    private var offset = 0
    /// For each item that has ended, the end of its reply.
    private var replyEnds: [Int] = []
    private var isItemRunning = false
    /// The rest of the request does not run here.
    private var ending: ForwardedReply.Ending?
    private var rules: [UInt8] = []
    /// See `ForwardedReply.restitution`.
    public var restitution: [[UInt8]] = []

    public init(_ session: UnsafeMutablePointer<Session>, _ reply: UnsafeMutablePointer<ReplyWriter>, on node: Node) {
        self.session = session
        self.reply = reply
        self.node = node
        session.pointee.spread.isHosted = true
    }

    public var hasRequest: Bool { request != nil }
    public var hasStartedItems: Bool { isItemRunning || !replyEnds.isEmpty }
    public var memoryBytes: Int { request?.body.count ?? 0 }

    /// The partition of the item that is next or under way.
    public var partition: Int? {
        guard let request, request.scope == nil, replyEnds.count < request.slots.count else { return nil }
        return Int(request.slots[replyEnds.count]) / Slots.perPartition
    }

    /// The slots of the items after that one.
    public var laterSlots: ArraySlice<UInt16> { request?.slots.dropFirst(replyEnds.count + 1) ?? [] }

    public func begin(_ request: ForwardedRequest, _ host: some CommandHost) {
        precondition(self.request == nil, "a session has two requests")
        self.request = request
        offset = 0
        ending = nil
        session.pointee.database = request.database
        session.pointee.isNoTouch = request.isNoTouch
        session.pointee.address = request.address
        session.pointee.spread.scope = request.scope
        reply.pointee.protocolVersion = request.protocolVersion
        session.pointee.consistency = request.consistency
        session.pointee.refreshNeedsSlowPath()
        if request.user != rules {
            guard let user = request.user.isEmpty ? User.unrestricted : node.users.user(portableRules: request.user)
            else { return ending = .finished }
            session.pointee.user = user
            rules = request.user
        }
        if !node.scripts.knows(request.scriptHashes, afterAdding: request.scriptTexts) { ending = .needsScripts }
        // The origin asks again, until its FUNCTION LOAD has arrived.
        if !request.codeVersions.stamps.isEmpty,
            host.versions(of: StoredCode.partition)?.covers(request.codeVersions) != true
        {
            ending = .finished
        }
    }

    /// Runs items until one has to wait. Returns whether the request has ended.
    public func run(_ host: some CommandHost) -> Bool {
        guard let request else { return false }
        return request.body.withView { bytes in
            while !host.isSuspended {
                if exchange(&isItemRunning, with: false) { replyEnds.append(reply.pointee.outputBytes) }
                guard ending == nil, replyEnds.count < request.slots.count, offset < bytes.count,
                    !reply.pointee.hasOverflowed, reply.pointee.outputBytes <= ForwardedReply.bytesMax,
                    isServed(request, host.served)
                else { return true }
                body.begin(bytes.dropFirst(offset))
                guard startItem(request, host) else { return ending != nil }
                offset += body.bytes.offset
                isItemRunning = true
            }
            return false
        }
    }

    private func isServed(_ request: ForwardedRequest, _ served: PartitionSet) -> Bool {
        if let scope = request.scope { return !request.needsScope || scope.isSubset(of: served) }
        return served.contains(Int(request.slots[replyEnds.count]) / Slots.perPartition)
    }

    private func startItem(_ request: ForwardedRequest, _ host: some CommandHost) -> Bool {
        guard let (flags, commandCount) = body.nextItem() else { return true }
        session.pointee.spread.confinement = .slot(Int(request.slots[replyEnds.count]))
        if flags.contains(.isTracked) || session.pointee.tracking != nil { track(flags, request) }
        if flags.contains(.isTransaction) { return startTransaction(commandCount, flags, host) }
        var hasStarted = true
        body.withNextCommand { command, arguments in
            guard let command, mayRun(command, request) else { return refuseCommand() }
            if command.pointee.reach == .watch {
                if !flags.contains(.usesWatch) { host.unwatch() }
                // The client's earlier keys are not watched here, so its EXEC will fail whatever happens to these.
                if flags.contains(.usesWatch), !session.pointee.isWatching { return reply.pointee.ok() }
            }
            hasStarted = !stopsForRecovery(command.pointee.flags) && host.run(command, arguments)
        }
        return hasStarted
    }

    /// The link to a restarted node can open before the origin hears that the node rejects writes. Instead of passing
    /// LOADING on to its client, the origin then routes the write again.
    private func stopsForRecovery(_ flags: CommandFlags) -> Bool {
        guard flags.mayWrite, !node.admitsPlainly(.write), node.shutGate == .recovering else { return false }
        ending = .finished
        return true
    }

    private func startTransaction(_ count: Int, _ flags: ItemFlags, _ host: some CommandHost) -> Bool {
        // The origin's UNWATCH does not travel.
        if !flags.contains(.usesWatch) { host.unwatch() }
        session.pointee.beginTransaction()
        var isSupported = true
        for _ in 0..<count {
            body.withNextCommand { command, arguments in
                guard let command, command.pointee.hasKeys || [.anyNode, .select].contains(command.pointee.reach)
                else { return isSupported = false }
                session.pointee.transaction?.append(command, arguments)
            }
        }
        var hasStarted = true
        if !isSupported {
            refuseCommand()
        } else if flags.contains(.usesWatch), !session.pointee.isWatching {
            reply.pointee.nullArray()
        } else if stopsForRecovery(session.pointee.transaction?.flags ?? []) {
            hasStarted = false
        } else {
            Transaction.exec.forEach { hasStarted = host.run($0, $1) }
        }
        // While the script thread runs the transaction, it has the session too.
        if !hasStarted || !host.isSuspended { _ = session.pointee.endTransaction() }
        return hasStarted
    }

    /// The origin has checked this, unless it runs another version.
    private func mayRun(_ command: Command.Reference, _ request: ForwardedRequest) -> Bool {
        request.scope == nil ? command.pointee.hasKeys : SlotRoute.takesScope(command)
    }

    private func refuseCommand() {
        reply.pointee.error("ERR the node that holds this data does not support this command" as StaticString)
    }

    private func track(_ flags: ItemFlags, _ request: ForwardedRequest) {
        if session.pointee.tracking?.skipsOwnWrites != request.skipsOwnWrites {
            var tracking = Tracking()
            tracking.mode = .optIn
            tracking.skipsOwnWrites = request.skipsOwnWrites
            node.listeners.tracking.set(tracking, of: session)
        }
        session.pointee.tracking?.hasException = flags.contains(.isTracked)
    }

    /// The item that is under way has been withdrawn before it had any effect.
    public func stop(_ ending: ForwardedReply.Ending = .finished) {
        isItemRunning = false
        self.ending = ending
    }

    /// The output now ends with a reply that takes the place of another, and the later replies are about to follow.
    public func noteReplacedReply(endingAt formerEnd: Int) {
        let growth = reply.pointee.outputBytes - formerEnd
        for index in replyEnds.indices where replyEnds[index] >= formerEnd { replyEnds[index] += growth }
    }

    /// The notice for the origin that the item waits for one of its keys.
    public static func blocked(_ waiter: Waiter) -> ForwardedMessage.Content {
        var body = ByteBuffer()
        body.append(ItemFlags().rawValue)
        waiter.command.forEach { body.append(command: $1) }
        return .blocked(timeoutMilliseconds: waiter.timeoutMilliseconds, body: body.array)
    }

    /// Call once `run` has reported the end, and the replies may leave the node.
    public func finish() -> ForwardedReply {
        var answer = ForwardedReply(ending ?? .finished)
        answer.database = session.pointee.database
        answer.restitution = exchange(&restitution, with: [])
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
        session.pointee.migration = nil
        return answer
    }
}

/// The former and the next home's part in a handover; see `RouteTable`.
public struct HandoverService {
    private struct Question {
        let link: LinkEnd
        let message: ForwardedMessage
        let untilMilliseconds: Int64
    }

    private var questions: [Question] = []

    private static let waitMillisecondsMax: Int64 = 1000

    public init() {}

    public var isIdle: Bool { questions.isEmpty }

    public mutating func add(_ message: ForwardedMessage, from link: LinkEnd, now: Int64) {
        questions.append(Question(link: link, message: message, untilMilliseconds: now + Self.waitMillisecondsMax))
    }

    /// The answers that are due. `versions` returns nil for a partition that is locked for long.
    public mutating func answers(now: Int64, versions: (Int) -> VersionVector?) -> [(link: LinkEnd, bytes: [UInt8])] {
        var messages: [(link: LinkEnd, bytes: [UInt8])] = []
        questions.removeAll { question in
            let isLate = now >= question.untilMilliseconds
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
            let message = ForwardedMessage(loop: question.message.loop, id: question.message.id, answer)
            messages.append((question.link, message.encoded))
            return true
        }
        return messages
    }
}
