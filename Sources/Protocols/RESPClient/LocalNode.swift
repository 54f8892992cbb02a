/// Finds the data directory of a running node, for tools that read its log.
import A2OS

public enum LocalNode {
    /// `setting` is the node's data-dir, and `processID` comes from its INFO. Nil unless the node runs on this machine
    /// and this user may read its files.
    public static func directory(setting: String, processID: String) -> String? {
        let path = setting.hasPrefix("/") ? setting : "/proc/\(processID)/cwd/\(setting)"
        // Check the process id in the lock file, because another node may have a directory of the same name on this
        // machine.
        return (try? Files.read(path + "/LOCK")) == Array("\(processID)\n".utf8) ? path : nil
    }
}
