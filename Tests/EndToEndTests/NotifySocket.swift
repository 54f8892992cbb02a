/// Stands in for systemd: a socket that receives the messages of a service.
import A2TestSupport
import Foundation
import Glibc

final class NotifySocket {
    let path: String
    private let descriptor: Int32
    private(set) var messages: [String] = []

    init(in directory: TemporaryDirectory) throws {
        path = directory.file("notify")
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes = Array(path.utf8)
        guard descriptor >= 0, bytes.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw TestSupportError("no socket at \(path)")
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        guard result == 0 else { throw TestSupportError("bind \(path): \(String(cString: strerror(errno)))") }
    }

    deinit { close(descriptor) }

    private func take() {
        var space = [UInt8](repeating: 0, count: 4096)
        while true {
            let count = recv(descriptor, &space, space.count, 0)
            if count < 0 { return }
            messages.append(String(decoding: space.prefix(count), as: UTF8.self))
        }
    }

    /// Waits up to 40 seconds until `count` messages that contain `text` have arrived in total. Returns whether they
    /// have.
    func hears(_ text: String, count: Int = 1) -> Bool {
        poll(forSeconds: 40) {
            take()
            return messages.filter { $0.contains(text) }.count >= count
        }
    }
}
