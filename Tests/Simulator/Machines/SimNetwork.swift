/// TCP between simulated machines. Machine N has the address 127.0.1.N.
///
/// Segments arrive in order. Those that cannot pass wait, as if they were sent again and again.
import A2Base
import A2OS
import Glibc

public final class SimNetwork {
    /// One direction between two machines.
    public final class Path {
        public var delayMicroseconds = 100
        /// The rate limit, which applies to each connection separately; nil means no limit.
        public var bytesPerMillisecond: Int?
        /// The number of faults that block the path.
        public var cuts = 0
        /// The percentage of segments that are lost. A lost segment is sent again after a timeout, and delays those
        /// after it.
        public var lossPercent = 0
        /// The number of faults that drop new connections, as a firewall does. Open ones continue.
        public var dialBans = 0
        /// Whether the bytes are part of `SimScheduler.trace`.
        public var isTraced = true
    }

    /// The unread bytes after which a sender has to wait.
    public var windowBytes = 256 << 10
    /// The name service: where each host name leads now.
    public var names: [String: SimMachine] = [:]
    let scheduler: SimScheduler
    var machinesWithoutPower: Set<Int> = []
    fileprivate var listeners: [SimAddress: SimListener] = [:]
    fileprivate var sockets: [SimSocket] = []
    private var paths: [[Int]: Path] = [:]

    public init(_ scheduler: SimScheduler) { self.scheduler = scheduler }

    public func path(from: Int, to: Int) -> Path {
        let path = paths[[from, to]] ?? Path()
        paths[[from, to]] = path
        return path
    }

    /// Whether the first machine has an open connection with the other, apart from those that it has not accepted.
    public func isConnected(_ one: Int, to other: Int) -> Bool {
        sockets.contains { socket in
            socket.local.machine == one && socket.remote.machine == other && socket.isOpen
                && listeners[socket.local]?.unaccepted.contains { $0 === socket } != true
        }
    }

    /// Breaks connections between two machines, with the loss of the bytes on their way.
    public func resetConnections(between one: Int, and other: Int, percent: Int = 100) {
        for socket in sockets where socket.local.machine == one && socket.remote.machine == other {
            if scheduler.random.below(100) < percent { socket.breakConnection() }
        }
    }
}

struct SimAddress: Hashable, CustomStringConvertible {
    let machine: Int
    let port: Int

    var description: String { "127.0.1.\(machine):\(port)" }
}

final class SimListener: Pollable {
    let address: SimAddress
    var unaccepted: [SimSocket] = []
    private let network: SimNetwork

    /// Nil if the address is in use.
    init?(_ address: SimAddress, _ network: SimNetwork) {
        guard network.listeners[address] == nil else { return nil }
        self.address = address
        self.network = network
        super.init(network.scheduler)
        network.listeners[address] = self
    }

    override var readiness: UInt32 { unaccepted.isEmpty ? 0 : ReadyFlags.input }

    override func close() {
        super.close()
        network.listeners[address] = nil
        for socket in unaccepted { socket.close() }
    }
}

final class SimSocket: Pollable {
    private enum Segment {
        case connect, accept, finish, reset
        case bytes([UInt8])
    }

    private enum State: Equatable {
        case connecting, open, closed
        case failed(errno: Int32)
    }

    let local: SimAddress
    let remote: SimAddress
    private let network: SimNetwork
    private let path: SimNetwork.Path
    private var state = State.connecting
    private var peer: SimSocket?
    private var input = ByteBuffer()
    private var hasInputEnded = false
    private var hasOutputEnded = false
    private var outgoing: ArraySlice<(dueNanoseconds: Int64, segment: Segment)> = []
    private var isDeliveryPlanned = false
    /// Whether the first outgoing segment has already waited for its transmission time on a link with a limited rate.
    private var hasPassedRate = false
    /// Sent, and not yet read by the peer.
    private var unreadBytes = 0
    private(set) var counters: Socket.SendCounters = (0, 0, 0)

    private static let retransmissionMicroseconds = 100_000

    init(from local: SimAddress, to remote: SimAddress, _ network: SimNetwork) {
        self.local = local
        self.remote = remote
        self.network = network
        path = network.path(from: local.machine, to: remote.machine)
        super.init(network.scheduler)
        network.sockets.append(self)
    }

    func connect() { transmit(.connect) }

    /// Creates the other end of the connection. With `isImmediate`, this end is open at once, without waiting for an
    /// answer.
    func makePeer(isImmediate: Bool) -> SimSocket {
        let other = SimSocket(from: remote, to: local, network)
        other.peer = self
        other.state = .open
        peer = other
        if isImmediate { state = .open }
        return other
    }

    fileprivate var isOpen: Bool { state == .open && !hasInputEnded }

    var error: Int32 { if case .failed(let errno) = state { -errno } else { 0 } }

    override var readiness: UInt32 {
        switch state {
        case .connecting, .closed: 0
        case .failed: ReadyFlags.input | ReadyFlags.output | ReadyFlags.failure | ReadyFlags.endOfInput
        case .open:
            (input.isEmpty ? 0 : ReadyFlags.input) | (hasInputEnded ? ReadyFlags.input | ReadyFlags.endOfInput : 0)
                | (unreadBytes < network.windowBytes ? ReadyFlags.output : 0)
        }
    }

    func receive(into bytes: UnsafeMutableRawPointer, count wanted: Int, consumes: Bool) -> Int {
        if input.isEmpty { return hasInputEnded ? 0 : error != 0 ? Int(error) : Errno.wouldBlock }
        let count = min(wanted, input.count)
        bytes.copyMemory(from: input.view.start, byteCount: count)
        guard consumes else { return count }
        input.consume(count)
        if let peer {
            let wasFull = peer.unreadBytes >= network.windowBytes
            peer.unreadBytes -= count
            if wasFull { peer.notify(ReadyFlags.output) }
        }
        return count
    }

    func send(_ parts: [UnsafeRawBufferPointer]) -> Int {
        if error != 0 { return Int(error) }
        if hasOutputEnded { return Errno.brokenPipe }
        let room = network.windowBytes - unreadBytes
        guard state == .open, room > 0 else { return Errno.wouldBlock }
        var bytes: [UInt8] = []
        for part in parts { bytes += part.prefix(room - bytes.count) }
        if path.isTraced { bytes.withView { scheduler.record($0) } }
        unreadBytes += bytes.count
        let cut = bytes.count > 1 && scheduler.random.below(20) == 0 ? 1 + scheduler.random.below(bytes.count - 1) : 0
        // A narrow link keeps delivering packets, and is not silent until the last one has passed.
        let segmentBytes = path.bytesPerMillisecond.map { max(50 * $0, 1400) } ?? .max
        for var piece in [bytes[..<cut], bytes[cut...]] {
            while !piece.isEmpty {
                transmit(.bytes(Array(piece.prefix(segmentBytes))))
                piece = piece.dropFirst(segmentBytes)
            }
        }
        return bytes.count
    }

    func shutdown(includesInput: Bool) {
        if !exchange(&hasOutputEnded, with: true) { transmit(.finish) }
        if includesInput { take(.finish) }
    }

    /// As in Linux, unread input turns the end of the stream into a reset.
    override func close() {
        super.close()
        if state == .connecting || network.machinesWithoutPower.contains(local.machine) {
            outgoing = []
        } else if state == .open {
            transmit(input.isEmpty ? .finish : .reset)
        }
        state = .closed
        input = ByteBuffer()
        network.sockets.removeAll { $0 === self }
    }

    fileprivate func breakConnection() {
        take(.reset)
        transmit(.reset)
    }

    private func transmit(_ segment: Segment) {
        let delay = Int64(path.delayMicroseconds) * 1000 + scheduler.duration(typicalMicroseconds: 50)
        let due = max(scheduler.nowNanoseconds + delay, outgoing.last?.dueNanoseconds ?? 0)
        outgoing.append((due, segment))
        if !exchange(&isDeliveryPlanned, with: true) { scheduler.after(nanoseconds: delay, deliver) }
    }

    private func deliver() {
        while let (due, segment) = outgoing.first {
            if due > scheduler.nowNanoseconds {
                return scheduler.after(nanoseconds: due - scheduler.nowNanoseconds, deliver)
            }
            if !hasPassedRate { counters.sentSegments += 1 }
            if isDropped(segment) {
                counters.resentSegments += 1
                let pause = Int64(scheduler.random.below(2 * Self.retransmissionMicroseconds)) * 1000
                return scheduler.after(nanoseconds: pause, deliver)
            }
            // The rate applies now, so that waiting segments speed up when the link does.
            if case .bytes(let bytes) = segment, let rate = path.bytesPerMillisecond,
                !exchange(&hasPassedRate, with: true)
            {
                return scheduler.after(nanoseconds: Int64(bytes.count * 1_000_000 / rate), deliver)
            }
            hasPassedRate = false
            outgoing.removeFirst()
            if case .bytes(let bytes) = segment { counters.acknowledgedBytes += UInt64(bytes.count) }
            if case .connect = segment { reachListener() } else { peer?.take(segment) }
        }
        outgoing = []
        isDeliveryPlanned = false
    }

    private func isDropped(_ segment: Segment) -> Bool {
        if case .connect = segment, path.dialBans > 0 { return true }
        return path.cuts > 0 || network.machinesWithoutPower.contains(remote.machine)
            || path.lossPercent > 0 && scheduler.random.below(100) < path.lossPercent
    }

    private func reachListener() {
        guard let listener = network.listeners[remote] else { return take(.reset) }
        let accepted = makePeer(isImmediate: false)
        accepted.transmit(.accept)
        listener.unaccepted.append(accepted)
        listener.notify(ReadyFlags.input)
    }

    private func take(_ segment: Segment) {
        switch (state, segment) {
        case (.connecting, .accept):
            state = .open
            notify(ReadyFlags.output)
        case (.open, .bytes(let bytes)):
            input.append(bytes)
            notify(ReadyFlags.input)
        case (.open, .finish):
            hasInputEnded = true
            notify(ReadyFlags.input)
        case (.connecting, .reset), (.open, .reset):
            state = .failed(errno: state == .open ? ECONNRESET : ECONNREFUSED)
            outgoing = []
            notify(ReadyFlags.failure)
        case (.closed, .bytes), (.closed, .accept): transmit(.reset)
        default: break
        }
    }
}
