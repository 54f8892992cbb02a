/// The ways in which this process ends itself.
import Glibc

public enum ProcessEnd {
    /// Exits immediately, without running destructors, flushing buffers or waiting for other threads.
    public static func now(_ status: Int32) -> Never {
        if let simulated { simulated.exit(status) }
        _exit(status)
    }

    /// Runs the exit handlers and flushes C's streams first.
    public static func normally(_ status: Int32) -> Never { exit(status) }
}
