/// Ends a tool before it fills its container, where the kernel would kill the node beside it.
///
/// The tools size their work by the free memory. This is for what they cannot divide: a partition, or a strong keyspace.
import A2Base
import A2OS
import A2Options

public enum MemoryWatch {
    /// The free memory below which the tool ends. The measured figure does not include the code of the tool and the
    /// node, or the kernel's own needs.
    private static let marginBytes = 24 << 20

    /// Does nothing unless a control group limits the memory. The thread runs for the life of the process.
    public static func start() {
        let groups = ControlGroup.limited
        if groups.isEmpty { return }
        _ = try? Thread.start(name: "a2-memory") {
            while let group = groups.min(by: { $0.freeBytes < $1.freeBytes }) {
                let spareBytes = group.freeBytes - marginBytes
                if spareBytes < 0 { end(in: group) }
                // Sleeps for about the time in which allocating 4 GB per second would use up the spare memory.
                MachineFacts.pause(milliseconds: UInt32(min(max(spareBytes >> 22, 2), 250)))
            }
        }
    }

    private static func end(in group: ControlGroup) -> Never {
        Terminal.printError(
            "a2: stopped before the end, because the \(String(humanBytes: group.limitBytes)) of this container are nearly "
                + "used up, and the kernel could kill a node in it. Run the command again where more memory is free\n")
        ProcessEnd.now(ExitStatus.negative)
    }
}
