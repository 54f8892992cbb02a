/// A DNS lookup on its own thread, because getaddrinfo has no time limit.
import A2Base
import A2OS

public final class NameLookup: Sendable {
    private let answer = Guarded<Result<[SocketAddress], SystemError>?>(nil)
    private let wakeUp: WakeUp

    var descriptor: Int32 { wakeUp.descriptor }

    public init(host: String, port: UInt16) throws(SystemError) {
        wakeUp = try WakeUp()
        _ = try Thread.start(name: "a2-name") { [self] in
            let found = Result { () throws(SystemError) in try SocketAddress.resolve(host, port: port) }
            answer.withLock { $0 = found }
            wakeUp.signal()
        }
    }

    /// Nil until the lookup has finished.
    public var result: Result<[SocketAddress], SystemError>? { answer.withLock { $0 } }
}
