/// `a2 inspect doctor`: checks nodes and their machine for likely problems.
import A2Base
import A2DataTools
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

enum DoctorVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        var checks = CheckList()
        let nodes =
            !NodeAccess.namesNode(tool.arguments) && tool.arguments.operands.isEmpty && tool.value("data-dir") != nil
            ? [] : try NodeAccess.operandOrNodes(tool.arguments)
        if let path = tool.value("data-dir") { DiskCheck.run(path, &checks) }
        MachineCheck.run(&checks)
        if !nodes.isEmpty { ClusterCheck.run(nodes, tool, &checks) }
        if tool.isJSON {
            tool.printJSON { json in
                json.field("failed", checks.failed)
                json.field("warnings", checks.list.count { $0.grade == .warning })
                json.array("findings") { json in
                    for result in checks.list {
                        json.object { json in
                            json.field("grade", result.grade.rawValue)
                            json.field("check", result.check)
                            json.field("text", result.text)
                            json.field("code", JSONValue.text(result.code?.description))
                        }
                    }
                }
            }
        } else {
            for result in checks.list where !tool.isQuiet || result.grade != .fine {
                tool.print(
                    "\(result.grade.rawValue.padded(to: 5))  \(result.check.padded(to: 12))  ", prose: result.text)
            }
        }
        return checks.failed > 0 ? ExitStatus.negative : ExitStatus.success
    }
}

private struct CheckList {
    enum Grade: String {
        case fine = "ok"
        case warning = "warn"
        case failure = "fail"
    }

    private(set) var list: [(grade: Grade, check: String, text: String, code: Finding.Code?)] = []

    var failed: Int { list.count { $0.grade == .failure } }

    mutating func add(_ grade: Grade, _ check: String, _ text: String, code: Finding.Code? = nil) {
        list.append((grade, check, text, code))
    }

    mutating func add(_ check: String, _ text: String, warnIf: Bool = false, failIf: Bool = false) {
        add(failIf ? .failure : warnIf ? .warning : .fine, check, text)
    }
}

/// Space and speed of the disk under a data directory.
private enum DiskCheck {
    private static let syncs = 20
    private static let bytes = 64 * 1024

    static func run(_ path: String, _ checks: inout CheckList) {
        guard let space = MachineFacts.diskSpace(path) else {
            return checks.add(
                .failure, "disk", "cannot read the disk usage of \(path): check the path and its permissions")
        }
        let free = String(humanBytes: space.freeBytes)
        let percent = space.totalBytes > 0 ? space.freeBytes * 100 / space.totalBytes : 0
        checks.add(
            "disk space", "\(free) free under \(path), \(percent)%",
            warnIf: percent < 20, failIf: space.freeBytes < 1 << 30 || percent < 5)
        do {
            let milliseconds = try syncMilliseconds(path)
            checks.add(
                "disk speed",
                "a synced write of \(bytes / 1024) KB takes \(String(fixed: milliseconds, decimals: 1)) ms",
                warnIf: milliseconds > 20, failIf: milliseconds > 500)
        } catch { checks.add(.failure, "disk speed", "\(error)") }
        do {
            let directory = try DataDirectory(path, on: SystemDisk(), for: .watching)
            let identity = try IdentityFile.read(from: directory)
            checks.add(.fine, "identity", "node \(identity.owner.node) of cluster '\(identity.clusterName)'")
        } catch { checks.add(.failure, "identity", error.description) }
    }

    /// The mean of several syncs of a temporary file.
    private static func syncMilliseconds(_ path: String) throws -> Double {
        let probe = path + "/doctor.tmp"
        defer { _ = RawFile.remove(probe) }
        let file = try Files.open(probe, for: .replace, permissions: 0o600)
        let block = [UInt8](repeating: 0x5A, count: bytes)
        let started = SystemClock.monotonicNanoseconds
        for _ in 0..<syncs {
            try Files.write(block, to: file.number, named: probe)
            try StreamFile.sync(file.number, named: probe)
        }
        return Double(SystemClock.monotonicNanoseconds - started) / 1_000_000 / Double(syncs)
    }
}

private enum MachineCheck {
    static func run(_ checks: inout CheckList) {
        let descriptors = MachineFacts.descriptorLimit
        // The default maxclients fits into three quarters of 13,500 descriptors, and the node keeps the last quarter.
        checks.add("descriptors", "\(descriptors) may be open in one process", warnIf: descriptors < 13_500)
        let files = MachineFacts.fileSizeLimit
        if files < Int.max { checks.add("file size", "files are limited to \(files) bytes", failIf: files < 1 << 30) }
    }
}

/// The findings of all members, and what only this machine can see: its own clock, and which nodes were named.
private enum ClusterCheck {
    static func run(_ names: [String], _ tool: Tool, _ checks: inout CheckList) {
        var clusters: [(node: String, id: String)] = []
        for name in names {
            do {
                let survey = try MemberSurvey(NodeAccess.endpoint(name, tool.arguments))
                if clusters.contains(where: { $0.id == survey.clusterID && !$0.id.isEmpty }) { continue }
                clusters.append((survey.first.name, survey.clusterID))
                for member in survey.members where member.isDirect { try compareClock(with: member, &checks) }
                add(survey.health, to: &checks)
            } catch { checks.add(.failure, "reachable", "\(name): \(error)") }
        }
        guard clusters.count > 1 else { return }
        let nodes = clusters.map(\.node).joined(separator: " and ")
        checks.add(.failure, "cluster", "\(nodes) are not members of the same cluster: check their --peer")
    }

    private static func add(_ health: ClusterHealth, to checks: inout CheckList) {
        if health.isHealthy {
            checks.add(.fine, "health", "healthy: " + health.nodes.map(\.name).joined(separator: ", "))
        }
        for finding in health.findings {
            let summary = finding.summary(nowUnixMilliseconds: SystemClock.wallMilliseconds)
            let text = finding.cause == nil ? "\(summary). Next: \(finding.nextStep)" : "- " + summary
            checks.add(finding.isProblem ? .failure : .warning, "health", text, code: finding.code)
        }
    }

    private static func compareClock(with member: SurveyedMember, _ checks: inout CheckList) throws {
        guard let endpoint = member.endpoint else { return }
        let name = member.name
        let connection = try NodeAccess.connect(endpoint, tool: "inspect")
        let before = SystemClock.wallMilliseconds
        let time = try connection.ask("TIME").elements?.compactMap(\.integer).map(NodeHealth.bounded) ?? []
        let after = SystemClock.wallMilliseconds
        guard time.count == 2 else { throw ToolFailure.refused("\(name) sent an unexpected reply to TIME") }
        let skew = time[0] * 1000 + time[1] / 1000 - (before + after) / 2
        let uncertainty = (after - before + 1) / 2
        checks.add(
            "clock", "\(name) is \(skew) ms off this machine (± \(uncertainty))",
            warnIf: skew.magnitude > 1000 + uncertainty.magnitude, failIf: skew.magnitude > 60_000)
    }
}
