/// Runs the Python scenarios of Scripts as Swift tests.
import A2TestSupport
import Foundation
import Testing

/// Runs one function of a script that uses nodes.py.
func runSteps(_ name: String, of file: String) throws {
    try expectListed(name, of: file)
    let script = helper("Scripts/\(file)")
    let result = try ChildProcess.run(
        TestEnvironment.pythonWithRedis(), ["-B", script, TestEnvironment.a2Binary(), name], seconds: 1500,
        environment: Search.environment)
    #expect(result.exit == .exited(0), "\(result.output)")
}

/// Runs one function of a script with Debian's Python, which has the modules for gRPC.
func runGRPCSteps(_ name: String, of file: String) throws {
    try expectListed(name, of: file)
    let result = try ChildProcess.run(
        "/usr/bin/python3", ["-B", helper("Scripts/\(file)"), TestEnvironment.a2Binary(), name],
        environment: Search.environment)
    #expect(result.exit == .exited(0), "\(result.output)\n'.ci/setup test' installs what the script imports")
}

/// .ci/scenarios runs the lines of Scripts/gate.txt and the guides, so it would miss any other scenario.
private func expectListed(_ name: String, of file: String) throws {
    let line = "\(file.dropLast(".py".count))/\(name)"
    let listed = try String(contentsOfFile: helper("Scripts/gate.txt"), encoding: .utf8).split(separator: "\n")
    let isListed = file == "guides.py" || listed.contains { $0 == line }
    #expect(isListed, "add the line \(line) to Tests/EndToEndTests/Scripts/gate.txt")
}
