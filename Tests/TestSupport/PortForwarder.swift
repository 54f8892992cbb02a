/// A port of 127.0.0.1 whose connections lead to another one: a translation of addresses, or an attacker in the middle.
import Foundation
import Glibc
import Synchronization

public final class PortForwarder: Sendable {
    public let port: Int
    private let listener: Int32
    private let connections = Atomic<Int>(0)

    public init(to destination: Int) throws {
        let socket = try LoopbackSocket(backlog: 64)
        listener = socket.descriptor
        port = socket.port
        Thread { [weak self, listener] in
            while true {
                let accepted = accept(listener, nil, nil)
                guard accepted >= 0 else { break }
                self?.connections.add(1, ordering: .relaxed)
                Thread { Self.join(accepted, to: destination) }.start()
            }
            close(listener)
        }.start()
    }

    /// Stops accepting; connections continue until one of their ends closes.
    deinit { shutdown(listener, Int32(SHUT_RDWR)) }

    /// The number of connections that have been accepted so far.
    public var connectionCount: Int { connections.load(ordering: .relaxed) }

    private static func join(_ accepted: Int32, to destination: Int) {
        defer { close(accepted) }
        guard let onward = try? RESPClient(port: destination) else { return }
        _ = fcntl(onward.descriptor, F_SETFL, 0)
        var ends = [accepted, onward.descriptor].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        var space = [UInt8](repeating: 0, count: 1 << 16)
        while Glibc.poll(&ends, 2, -1) > 0 {
            for (index, end) in ends.enumerated() where end.revents != 0 {
                let count = recv(end.fd, &space, space.count, 0)
                guard count > 0, sendAll(space[..<count], to: ends[1 - index].fd) else { return }
            }
        }
    }

    private static func sendAll(_ bytes: ArraySlice<UInt8>, to descriptor: Int32) -> Bool {
        var rest = bytes
        while !rest.isEmpty {
            let sent = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            guard sent > 0 else { return false }
            rest = rest.dropFirst(sent)
        }
        return true
    }
}
