/// Runs requests on threads of their own, so that a blocking `Connection` never occupies Swift's cooperative pool.
import A2Base
import A2OS
import A2RESPClient
import Synchronization

/// Commands that are sent together on one connection.
final class Request: Sendable {
    typealias Outcome = Result<[Reply], DatabaseError>

    let commands: [[[UInt8]]]
    let readMode: ReadMode
    /// The request may be sent again after its connection broke.
    let onlyReads: Bool
    /// On the monotonic clock.
    let deadline: MonotonicTime
    /// Nil unless the request is a subscription, which lasts until it is cancelled. Called with nil once the node has
    /// confirmed the subscription, and then with each message.
    let listener: (@Sendable (Message?) -> Void)?
    let isCancelled = Atomic(false)
    private let continuation = Guarded<CheckedContinuation<Outcome, Never>?>(nil)

    init(
        _ commands: [[Bytes]], readMode: ReadMode = .consistent, onlyReads: Bool = false, timeout: Duration,
        listener: (@Sendable (Message?) -> Void)? = nil
    ) {
        self.commands = commands.map { $0.map(\.array) }
        self.readMode = readMode
        self.onlyReads = onlyReads
        self.listener = listener
        deadline = SystemClock.monotonicTime + timeout.milliseconds
    }

    var millisecondsLeft: Int { Int(max(deadline - SystemClock.monotonicTime, 0)) }

    fileprivate func notify(_ waiting: CheckedContinuation<Outcome, Never>) { continuation.withLock { $0 = waiting } }

    fileprivate func finish(_ outcome: Outcome) { continuation.withLock { $0.take() }?.resume(returning: outcome) }
}

final class ConnectionPool: Sendable {
    private struct State {
        var queue: [Request] = []
        /// The idle threads. The one added last gets the next request, so that sequential calls share a connection.
        var idle: [WakeUp] = []
        var threadCount = 0
        var isClosed = false
    }

    private let nodes: NodeList
    private let threadsMax: Int
    /// The pool whose `dedicated()` created this one; nil for an ordinary pool.
    private let parent: ConnectionPool?
    private let state = Guarded(State())

    init(_ nodes: NodeList, threadsMax: Int, parent: ConnectionPool? = nil) {
        self.nodes = nodes
        self.threadsMax = threadsMax
        self.parent = parent
    }

    /// Creates a pool with one connection that keeps its state and is never replaced. The new pool's calls fail once
    /// `self` is closed.
    func dedicated() -> ConnectionPool { ConnectionPool(nodes, threadsMax: 1, parent: self) }

    private var isClosed: Bool { state.withLock { $0.isClosed } || parent?.isClosed == true }

    func close() {
        let former = state.withLock { exchange(&$0, with: State(isClosed: true)) }
        for request in former.queue { request.finish(.failure(.cancelled)) }
        for wakeUp in former.idle { wakeUp.signal() }
    }

    func run(_ request: Request) async throws(DatabaseError) -> [Reply] {
        let timer = Guarded<Task<Void, Never>?>(nil)
        let outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                request.notify(continuation)
                guard enqueue(request) else { return }
                // All connections are busy, so no thread watches this deadline.
                let task = Task { [self] in
                    guard (try? await Task.sleep(for: .milliseconds(request.millisecondsLeft))) != nil else { return }
                    withdraw(request, .unavailable("all connections were busy until the timeout"))
                }
                timer.withLock { $0 = task }
            }
        } onCancel: {
            request.isCancelled.store(true, ordering: .sequentiallyConsistent)
            withdraw(request, .cancelled)
        }
        timer.withLock { $0?.cancel() }
        return try outcome.get()
    }

    private func withdraw(_ request: Request, _ error: DatabaseError) {
        let wasQueued = state.withLock { state in
            state.queue.firstIndex { $0 === request }.map { state.queue.remove(at: $0) } != nil
        }
        if wasQueued { request.finish(.failure(error)) }
    }

    /// Returns whether the request has to wait for a connection.
    private func enqueue(_ request: Request) -> Bool {
        enum Step { case refuse, wake(WakeUp), startThread, wait }
        let step = state.withLock { state -> Step in
            if state.isClosed || request.isCancelled.load(ordering: .sequentiallyConsistent) { return .refuse }
            state.queue.append(request)
            if let wakeUp = state.idle.popLast() { return .wake(wakeUp) }
            guard state.threadCount < threadsMax else { return .wait }
            state.threadCount += 1
            return .startThread
        }
        switch step {
        case .refuse: request.finish(.failure(.cancelled))
        case .wake(let wakeUp): wakeUp.signal()
        case .wait: return true
        case .startThread:
            do throws(SystemError) {
                let wakeUp = try WakeUp()
                _ = try Thread.start(name: "a2-client") { [self] in work(wakeUp) }
            } catch {
                state.withLock { $0.threadCount -= 1 }
                withdraw(request, .unavailable(error.description))
            }
        }
        return false
    }

    private func work(_ wakeUp: WakeUp) {
        let channel = NodeChannel(nodes, isDedicated: parent != nil) { [self] in isClosed }
        var finished: (request: Request, outcome: Request.Outcome)?
        while true {
            let (next, isClosed) = state.withLock { state -> (Request?, Bool) in
                state.idle.removeAll { $0 === wakeUp }
                guard state.queue.isEmpty else { return (state.queue.removeFirst(), false) }
                state.idle.append(wakeUp)
                return (nil, state.isClosed)
            }
            // Finishes the previous request only after marking this thread idle, so that the caller's next request
            // reuses it.
            if let (request, outcome) = finished.take() { request.finish(outcome) }
            if isClosed { return }
            if let next {
                finished = (next, Result { () throws(DatabaseError) in try channel.run(next) })
            } else {
                wakeUp.wait(timeoutMilliseconds: -1)
                wakeUp.clear()
            }
        }
    }
}
