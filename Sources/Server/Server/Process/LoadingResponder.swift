/// Answers clients and probes while a long start reads the data directory, before any event loop runs.
///
/// The users are part of that data, so nobody can log in yet. Each connection gets LOADING with the progress for its first
/// request, and is closed. The clients of a short start just wait to be accepted.
import A2Base
import A2NodeState
import A2OS
import A2TLS
import Synchronization

final class LoadingResponder {
    private let thread: Thread
    private let end: WakeUp

    init(_ listeners: [Int32], _ shared: ProcessState, _ progress: LoadProgress) throws(SystemError) {
        let end = try WakeUp()
        self.end = end
        thread = try Thread.start(name: "a2-loading") {
            end.wait(timeoutMilliseconds: 2000)
            // Without a poller the clients wait, as for a short start.
            if !end.isPending { try? Answering(shared, progress).run(listeners, until: end) }
        }
    }

    func finish() {
        end.signal()
        thread.join()
    }
}

private final class Answering {
    private struct Client {
        let isHTTP: Bool
        let tls: TLSStream?
        let due: MonotonicTime
        /// The connection stays open after the answer, because closing could reset it before the client has read that.
        var isAnswered = false
    }

    private let shared: ProcessState
    private let limits: ConnectionLimits
    private let progress: LoadProgress
    private let poller: Poller
    private var clients: [Int32: Client] = [:]

    private static let clientCountMax = 256
    private static let patienceMilliseconds: Int64 = 2000

    init(_ shared: ProcessState, _ progress: LoadProgress) throws(SystemError) {
        self.shared = shared
        self.progress = progress
        limits = shared.limits
        poller = try Poller(capacity: 64)
    }

    func run(_ all: [Int32], until end: WakeUp) throws(SystemError) {
        let otherPorts = [limits.grpcPort, limits.sentinelPort].filter { $0 != 0 }
        let listeners = all.filter { !otherPorts.contains(Int(Socket.localPort($0))) }
        for descriptor in listeners + [end.descriptor] {
            try poller.addLevelTriggered(descriptor, token: UInt64(descriptor))
        }
        defer { close { _ in true } }
        while !end.isPending {
            for index in 0..<max(poller.wait(timeoutMilliseconds: 500), 0) {
                let descriptor = Int32(poller[index].token)
                if listeners.contains(descriptor) { accept(from: descriptor) } else { serve(descriptor) }
            }
            let now = SystemClock.monotonicTime
            close { $0.value.due <= now }
        }
    }

    private func close(where isDone: ((key: Int32, value: Client)) -> Bool) {
        for descriptor in clients.filter(isDone).keys.sorted() {
            clients[descriptor] = nil
            Socket.close(descriptor)
        }
    }

    private func accept(from listener: Int32) {
        let descriptor = Socket.accept(listener)
        guard descriptor >= 0 else { return MachineFacts.pause(milliseconds: 1) }
        let port = Int(Socket.localPort(descriptor))
        let isHTTP = port != 0 && port == limits.httpPort
        let isEncrypted = isHTTP ? limits.encryptsHTTP : port != 0 && port == limits.tlsPort
        let tls = isEncrypted ? shared.certificates.context.flatMap { try? TLSStream(descriptor, $0, .acceptor) } : nil
        guard clients.count < Self.clientCountMax, descriptor < shared.descriptors.clientDescriptorEnd,
            isEncrypted == (tls != nil),
            (try? poller.addLevelTriggered(descriptor, token: UInt64(descriptor))) != nil
        else { return Socket.close(descriptor) }
        clients[descriptor] = Client(
            isHTTP: isHTTP, tls: tls, due: SystemClock.monotonicTime + Self.patienceMilliseconds)
    }

    private func serve(_ descriptor: Int32) {
        guard let client = clients[descriptor] else { return }
        var request = [UInt8](repeating: 0, count: 16 << 10)
        let count = request.withUnsafeMutableBytes { buffer in
            guard let start = buffer.baseAddress else { return 0 }
            return client.tls?.receive(into: start, count: buffer.count)
                ?? Socket.receive(descriptor, into: start, count: buffer.count)
        }
        if count == Errno.wouldBlock { return }
        guard count > 0 else { return close { $0.key == descriptor } }
        if client.isAnswered { return }
        clients[descriptor]?.isAnswered = true
        answer(to: request.prefix(count), isHTTP: client.isHTTP).withBytes {
            _ = client.tls?.send($0) ?? Socket.send(descriptor, $0)
        }
        client.tls?.end()
        Socket.endOutput(descriptor)
    }

    /// The LOADING answer. /health still gets the status 200, so that no liveness probe restarts a node that loads.
    private func answer(to request: ArraySlice<UInt8>, isHTTP: Bool) -> String {
        let text = "LOADING Redis is loading the dataset in memory (\(progress.percent)%)"
        guard isHTTP else { return "-\(text)\r\n" }
        let asksForHealth = request.drop { $0 != UInt8(ascii: "/") }.starts(with: "/health".utf8)
        return "HTTP/1.1 \(asksForHealth ? "200 OK" : "503 Service Unavailable")\r\nContent-Type: text/plain\r\n"
            + "Content-Length: \(text.utf8.count)\r\nConnection: close\r\n\r\n\(text)"
    }
}
