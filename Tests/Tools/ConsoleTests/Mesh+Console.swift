/// Three real nodes, and the console's views of them: within the test's own process, or by the program.
import A2Base
import A2RESPClient
import A2TestSupport
import Foundation
import Synchronization
import Testing

@testable import A2Console

extension Mesh {
    /// Three linked nodes in three regions. A node gets a new client port at each start.
    static func trio(directories: [String?] = [nil, nil, nil]) throws -> Mesh {
        let options = zip(["eu", "us", "ap"], directories).map { region, directory in
            var options = ServerProcess.Options(
                settings: [("region", region), ("repair-interval", "3600")], threads: 1)
            if directory != nil { options.settings.append(("log-segment-bytes", "1mb")) }
            return options
        }
        let trio = try Mesh(options: options, directories: directories, peers: .one)
        try trio.waitUntilLinked()
        return trio
    }

    func waitUntilLinked() throws {
        for (index, node) in nodes.enumerated() {
            let client = try node.connect()
            let isReady = try poll(forSeconds: 40) {
                guard try client.call("SET", "ready:\(index)", "yes") == .ok else { return false }
                let peers = try client.call("INFO", "a2").string ?? ""
                return try peers.contains("a2_peers_up:2\r\n")
                    && client.call("A2.METRICS").string?.contains("\na2_healthy 1") == true
            }
            guard isReady else {
                let health = try client.call("A2.HEALTH")
                throw TestSupportError("node \(index + 1) is not ready: \(health)\n\(node.log)")
            }
        }
    }

    func call(_ index: Int, _ words: String...) throws -> Reply {
        try nodes[index].connect().call(bytes: words.map { Array($0.utf8) })
    }

    /// Runs a command of the console against node 1 and returns what it printed.
    func console(_ line: String, isJSON: Bool = true, isStopped: @escaping () -> Bool = { false }) throws -> (
        status: Int32, text: String
    ) {
        let words = line.split(separator: " ").map(String.init)
        let printed = Mutex("")
        var context = ViewContext(endpoints: [Endpoint(host: "127.0.0.1", port: UInt16(nodes[0].port))])
        context.isJSON = isJSON
        context.isStopped = isStopped
        context.print = { text in printed.withLock { $0 += text } }
        let command = try #require(ViewCommand.named(words[0], words.map { Array($0.utf8) }))
        let status = try command.run(words.dropFirst().map { Array($0.utf8) }, context)
        return (status, printed.withLock { $0 })
    }

    /// Every view, with the operands that `addSampleKeys` provides and enough patience for a busy machine.
    static let views = ViewCommand.all.map { view in
        let operands = [
            "nodes": "cart:1", "meta": "cart:1 --all", "groups": "jobs", "quota": "stock", "probe": "--limit 60s",
        ]
        return "\(view.spelling) \(operands[view.variant ?? view.name] ?? "") --timeout 60s"
    }

    func addSampleKeys() throws {
        for index in 0..<6 { _ = try call(index % 3, "HSET", "cart:\(index)", "apples", "\(index)") }
        _ = try call(0, "XGROUP", "CREATE", "jobs", "workers", "0", "MKSTREAM")
        _ = try call(0, "QUOTASET", "stock", "100", "0")
    }

    /// Runs a command of the console against node 1, and parses its output as a JSON object.
    func document(_ line: String) throws -> (status: Int32, members: [String: Any]) {
        let (status, text) = try console(line)
        let value = try JSONSerialization.jsonObject(with: Data(text.utf8))
        return (status, try #require(value as? [String: Any], "\(text)"))
    }

    /// Runs a line of the console in a process of the real binary.
    func program(_ line: String, _ flags: String...) throws -> (exit: ChildProcess.Exit, text: String) {
        let node = ["console", "--node", "127.0.0.1:\(nodes[0].port)"]
        let result = try ChildProcess.run(try TestEnvironment.a2Binary(), node + flags + ["-c", ":" + line])
        return (result.exit, result.output)
    }
}

extension ViewCommand {
    var spelling: String { name + (variant.map { " --" + $0 } ?? "") }
}
