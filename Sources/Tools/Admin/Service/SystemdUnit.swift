/// A unit of systemd that runs a node. Such a node is stopped and started only through systemctl, which would otherwise
/// lose track of it.
import A2OS
import A2Options
import A2ToolSupport

struct SystemdUnit {
    let name: String
    /// The unit belongs to the user's own service manager.
    private let isOfUser: Bool

    /// The unit of the package, and of `a2 generate unit`.
    private static let standard = SystemdUnit(name: "a2.service", isOfUser: false)

    /// The unit whose main process this is. A node that was started from a login is in some unit too, such as that of sshd.
    static func running(_ process: Int32) -> SystemdUnit? {
        let groups = String(decoding: (try? Files.read("/proc/\(process)/cgroup")) ?? [], as: UTF8.self)
        let own = groups.split { $0 == "/" || $0 == "\n" }.last { $0.hasSuffix(".service") }.map {
            SystemdUnit(name: String($0), isOfUser: groups.contains("/user@"))
        }
        return [own, standard].lazy.compactMap { $0 }.first { $0.properties["MainPID"] == "\(process)" }
    }

    /// The standard unit if it runs, has failed or starts at boot. The package installs it without enabling it.
    static var inUse: SystemdUnit? {
        let properties = standard.properties
        guard properties["LoadState"] == "loaded" else { return nil }
        return properties["UnitFileState"] == "enabled" || properties["ActiveState"] != "inactive" ? standard : nil
    }

    /// Empty on a machine without systemd.
    private var properties: [String: String] {
        guard let (source, sink) = try? StreamFile.pipe() else { return [:] }
        defer { RawFile.close(source) }
        let words = scope + ["show", "--property=LoadState,ActiveState,UnitFileState,MainPID", "--", name]
        let process = try? Subprocess("systemctl", words, output: sink)
        RawFile.close(sink)
        var text = [UInt8]()
        var chunk = [UInt8](repeating: 0, count: 4096)
        while let count = try? StreamFile.read(source, into: &chunk, count: chunk.count, named: "systemctl"), count > 0
        {
            text += chunk.prefix(count)
        }
        guard process?.wait() == 0 else { return [:] }
        let pairs = String(decoding: text, as: UTF8.self).split(separator: "\n").map { $0.split(separator: "=") }
        return Dictionary(pairs.filter { $0.count == 2 }.map { (String($0[0]), String($0[1])) }) { first, _ in first }
    }

    private var scope: [String] { isOfUser ? ["--user"] : [] }

    /// Runs stop or restart. The latter returns when the node is ready, because the unit has Type=notify.
    func control(_ verb: String) throws { try run("systemctl", [verb, name]) }

    func printJournal(lineCount: Int, follows: Bool) throws {
        try run(
            "journalctl", ["--unit", name, "--no-pager", "--lines", "\(lineCount)"] + (follows ? ["--follow"] : []))
    }

    private func run(_ program: String, _ words: [String]) throws {
        let status = try Subprocess(program, scope + words, output: 1).wait()
        guard status != 0 else { return }
        let line = ([program] + scope + words).joined(separator: " ")
        let advice = ProcessFacts.isRoot || isOfUser ? "" : ". It may need root: run this command with sudo"
        throw ToolFailure.refused("\(line) has ended with status \(status)\(advice)")
    }
}
