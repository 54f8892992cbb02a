/// Lets a process report its crash before a trap or a memory fault ends it. A process has one handler.
import A2Base
import A2CIntrinsics
import A2CLinux
import Glibc

public final class CrashHandler: @unchecked Sendable {
    /// Gets the fields of the note, and one line for each frame of the stack.
    public typealias FollowUp = @Sendable (_ note: String, _ backtrace: [String]) -> Void

    /// The signal handler reads these strings, so they are never freed.
    private let previousCulprit: UnsafeMutablePointer<CChar>
    private let commands: UnsafeMutablePointer<UnsafePointer<CChar>>
    private let followUp: FollowUp

    private nonisolated(unsafe) static var installed: CrashHandler?

    /// A crash writes a note to `path`, which names the data that the thread was working on. If that is
    /// `previousCulprit` again, the process exits with `repeatedStatus`. `commandNames` are in the order of the command
    /// table.
    public init(
        path: String?, previousCulprit: String, repeatedStatus: Int32, commandNames: [String],
        followUp: @escaping FollowUp
    ) {
        self.previousCulprit = strdup(previousCulprit)
        self.followUp = followUp
        commands = .allocate(capacity: commandNames.count)
        for (index, name) in commandNames.enumerated() { commands[index] = UnsafePointer(strdup(name)) }
        if let hooks = SimulationHooks.current {
            hooks.onTrap = { [self] in simulateTrap(repeatedStatus: repeatedStatus) }
            return
        }
        Self.installed = self
        a2_crash_install(
            a2_crash_plan(
                path: strdup(path ?? ""), repeated_status: repeatedStatus, describe: a2_describe_activity,
                previous_culprit: self.previousCulprit, commands: commands
            ) { note, frames, count in
                let backtrace = UnsafeBufferPointer(start: frames, count: Int(count)).map { address in
                    CrashHandler.text(capacity: 240) { a2_describe_address(address, $0, 240) }
                }
                CrashHandler.installed?.followUp(String(cString: note), backtrace)
            })
    }

    /// From now on no crash counts as a repetition.
    public func forgetPreviousCulprit() { previousCulprit[0] = 0 }

    private static func text(capacity: Int, _ write: (UnsafeMutablePointer<CChar>) -> Void) -> String {
        let buffer = UnsafeMutablePointer<CChar>.allocate(capacity: capacity)
        defer { buffer.deallocate() }
        write(buffer)
        return String(cString: buffer)
    }

    private func simulateTrap(repeatedStatus: Int32) {
        let activity = Self.text(capacity: Int(A2_ACTIVITY_TEXT_BYTES_MAX)) {
            a2_describe_activity($0, previousCulprit, commands)
        }
        followUp("time \(SystemClock.wallMilliseconds)\nsignal SIGILL\nthread simulated\n" + activity, [])
        ProcessEnd.now(activity.hasSuffix("\nrepeated yes\n") ? repeatedStatus : 128 + SIGILL)
    }
}
