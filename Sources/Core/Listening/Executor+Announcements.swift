/// Handing out what the engine has announced. The partitions are still held.
import Base
import Commands
import Engine

extension Executor {
    @inline(__always)
    mutating func tellListeners() {
        if !context.pointee.announcements.isEmpty { handOutAnnouncements() }
    }

    @inline(never)
    private mutating func handOutAnnouncements() {
        for case .written(StoredCode.database, _) in context.pointee.announcements { node.scripts.noteChange() }
        context.pointee.announcements.removeAll()
    }
}
