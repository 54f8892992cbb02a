/// The warnings that one loop logs about its clients, each at a limited rate.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2RESP
import Synchronization

struct ClientWarnings {
    private let logger: Logger
    private let health: HealthMonitor
    private var refusals = LogLimiter(intervalMilliseconds: 10_000)
    private var closed = LogLimiter(intervalMilliseconds: 10_000)
    private var logins = LogLimiter(intervalMilliseconds: 60_000)
    private var handshakes = LogLimiter(intervalMilliseconds: 1000)
    private var plainPasswords = LogLimiter(intervalMilliseconds: 86_400_000)
    private var fullMemory = LogLimiter(intervalMilliseconds: 60_000)
    /// The node's count of writes refused for lack of memory, at the last check and at the last warning.
    private var writesRefused: (checked: UInt64, logged: UInt64) = (0, 0)

    init(_ logger: Logger, _ health: HealthMonitor) {
        self.logger = logger
        self.health = health
    }

    /// Logs a refused connection. `reason` is the short form of the error that the client got. With `isFinding`, the
    /// refusal is also reported to the health monitor.
    mutating func noteRefused(_ reason: StaticString, address: String, clientsMax: Int, isFinding: Bool = true) {
        let failure = ConnectionFailure(reason: "\(reason)", address: address)
        if isFinding { health.activity.withLock { $0.open.refusals.add(failure) } }
        guard let suppressed = refusals.note(now: SystemClock.monotonicTime) else { return }
        logger.warning(
            "connection refused",
            [
                "reason": "\(reason)", "address": .text(address), "maxclients": .number(clientsMax),
                "refused-before": .number(suppressed),
                "hint": "raise the limit that the reason names, or set password-file if the reason is protected mode",
            ])
    }

    mutating func tick(now: MonotonicTime) {
        let refused = refusals.due(now: now)
        guard refused > 0 else { return }
        logger.warning(
            "more connections refused", ["count": .number(refused), "hint": "see the last refusal for the reason"])
    }

    /// Logs that a client is closed for exceeding the option `limit`, and reports that to the health monitor. `limit`
    /// is nil for the fixed limit of unauthenticated clients, which is only logged.
    mutating func noteClosed(
        _ connection: UnsafeMutablePointer<ClientConnection>, _ reason: StaticString, bytes: Int, limit: Option?
    ) {
        if let limit {
            let failure = ConnectionFailure(reason: "\(reason) (\(limit.name))", address: connection.pointee.address)
            health.activity.withLock { $0.open.droppedClients.add(failure) }
        }
        guard let suppressed = closed.note(now: SystemClock.monotonicTime) else { return }
        logger.warning(
            "client closed: \(reason); check that client, or raise the limit",
            [
                "address": .text(connection.pointee.address), "bytes": .number(bytes),
                "limit": .text(limit?.name ?? "before authentication"), "closed-before": .number(suppressed),
            ])
    }

    mutating func noteUnread(_ connection: UnsafeMutablePointer<ClientConnection>) {
        noteClosed(
            connection, "it does not read its replies", bytes: connection.pointee.unsentBytes,
            limit: connection.session.pointee.hasNeverAuthenticated ? nil : .clientOutputBufferLimit)
    }

    mutating func noteClosedBeforeLogin(_ connection: UnsafeMutablePointer<ClientConnection>, reason: String) {
        guard let suppressed = logins.note(now: SystemClock.monotonicTime) else { return }
        logger.warning(
            "client closed before it logged in: check its password, or block its address if it is unknown",
            [
                "reason": .text(reason), "address": .text(connection.pointee.address),
                "closed-before": .number(suppressed),
            ])
    }

    mutating func noteFailedHandshake(_ reason: String, address: String) {
        guard let suppressed = handshakes.note(now: SystemClock.monotonicTime) else { return }
        logger.warning(
            "TLS handshake failed",
            [
                "reason": .text(reason), "address": .text(address), "failed-before": .number(suppressed),
                "hint": "check that the client uses TLS, trusts this certificate, and sends its own if required",
            ])
    }

    mutating func notePassword(from connection: UnsafeMutablePointer<ClientConnection>) {
        guard !connection.session.pointee.isEncrypted, !connection.session.pointee.isLocal,
            plainPasswords.note(now: SystemClock.monotonicTime) != nil
        else { return }
        logger.warning(
            "a remote client sent a password without TLS, so it can be read on the network: use tls-port",
            ["address": .text(connection.pointee.address)])
    }

    mutating func checkMemory(of node: Node) {
        let refused = node.memory.writesRefused.load(ordering: .relaxed)
        // Only a new refusal is logged: after the limiter's pause, the memory may have been freed.
        guard exchange(&writesRefused.checked, with: refused) != refused,
            fullMemory.note(now: SystemClock.monotonicTime) != nil
        else { return }
        logger.warning(
            "memory is full, writes are refused: raise maxmemory, choose a maxmemory-policy, or delete keys",
            [
                "data": .number(node.memory.dataBytes),
                "clients": .number(node.memory.clientBytes.load(ordering: .relaxed)),
                "maxmemory": .number(node.memory.limitBytes),
                "policy": .text(node.settings.text(.maxmemoryPolicy)),
                "refused": .number(Int(refused &- writesRefused.logged)),
            ])
        writesRefused.logged = refused
    }
}
