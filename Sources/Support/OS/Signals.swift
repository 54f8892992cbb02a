/// SIGHUP, SIGINT, SIGUSR1 and SIGTERM, read from a signalfd like any other event.
///
/// Create it in `main` before starting any thread, because threads inherit the signal mask.
import A2CLinux
import Glibc

public struct Signals: ~Copyable {
    public enum Signal: Int32, Sendable {
        case hangUp = 1
        case interrupt = 2
        case userOne = 10
        case terminate = 15
    }

    private let source: Descriptor

    /// Blocks the signals and ignores SIGPIPE, so that a write to a closed connection is an error result.
    public init() throws(SystemError) {
        source = Descriptor(owning: try check(simulated?.openSignals() ?? a2_signals_open(), "receive signals"))
    }

    /// To poll for reading.
    public var descriptor: Int32 { source.number }

    /// The next pending signal, or nil.
    public func next() -> Signal? { Self.read(descriptor) }

    /// Like `next`, for a descriptor from `takeDescriptor`.
    public static func read(_ descriptor: Int32) -> Signal? {
        Signal(rawValue: simulated?.nextSignal() ?? a2_signals_read(descriptor))
    }

    /// Transfers the descriptor to a caller that keeps it until exit.
    public consuming func takeDescriptor() -> Int32 { source.release() }

    /// Sends a signal to another process.
    public static func send(_ signal: Signal, to process: Int32) throws(SystemError) {
        try check(kill(process, signal.rawValue) == 0 ? 0 : -errno, "signal process \(process)")
    }

    /// Sends a signal to this process.
    public static func raise(_ number: Int32) { kill(getpid(), number) }
}
