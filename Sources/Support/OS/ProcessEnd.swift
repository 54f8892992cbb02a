/// Exits immediately, without running destructors, flushing buffers or waiting for other threads.
import Glibc

public enum ProcessEnd {
    public static func now(_ status: Int32) -> Never { _exit(status) }
}
