/// A Redis server that has only counters, and syncs every write. It answers the commands that a move needs.
import A2Base
import A2OS
import A2RDB
import A2RESP
import A2RESPClient
import A2Simulator

final class SimulatedRedis {
    let machine: SimMachine
    private(set) var counters: [String: Int] = [:]
    /// How long a write takes to reach the replicas' sockets.
    var streamDelayMilliseconds = 0
    private var process: SimProcess?
    private var settings: [String: String] = [:]
    private var settingsFile = ["min-replicas-to-write": "0", "min-replicas-max-lag": "10"]
    private var startCount = 0
    private var stream = ByteBuffer()

    init(_ network: SimNetwork) {
        machine = SimMachine(number: 99, network)
        start()
    }

    var isClosed: Bool { settings["min-replicas-to-write"] != "0" }
    private var replicationID: String { String((String(repeating: "0", count: 40) + "\(startCount)").suffix(40)) }

    func kill() { process?.kill() }

    func start() {
        settings = settingsFile
        startCount += 1
        stream.removeAll()
        process = SimProcess(on: machine) { [self] in
            guard let listener = try? Socket.listen(address: machine.host, port: 6379).release() else { return 1 }
            while true {
                _ = Readiness.wait(listener, reading: true, writing: false, timeoutMilliseconds: -1)
                guard case let socket = Socket.accept(listener), socket >= 0 else { continue }
                _ = process?.startThread(name: "redis", stackBytes: 1 << 20) {
                    try? self.serve(Connection(socket: socket, name: "a client"))
                }
            }
        }
    }

    private func serve(_ connection: Connection) throws {
        var input = ByteBuffer()
        var parser = ReplyParser()
        while true {
            _ = Readiness.wait(connection.descriptor, reading: true, writing: false, timeoutMilliseconds: -1)
            _ = try connection.receiveBytes(into: &input)
            while case .reply(let request) = parser.next(&input) {
                if request.leaves[0] == "PSYNC" { return try serveReplica(connection) }
                connection.append(raw: Array(reply(to: request.leaves).utf8), expecting: 0)
            }
            try connection.flush()
        }
    }

    private func reply(to words: [String]) -> String {
        func bulk(_ text: String) -> String { "$\(text.utf8.count)\r\n\(text)\r\n" }
        if ["INCR", "SET", "FLUSHALL"].contains(words[0]) {
            if isClosed { return "-NOREPLICAS Not enough good replicas to write.\r\n" }
            stream.append(request: words.map { Array($0.utf8) })
        }
        switch (words[0], words.dropFirst().first ?? "") {
        case ("INCR", let key):
            counters[key, default: 0] += 1
            return ":\(counters[key] ?? 0)\r\n"
        case ("GET", let key): return counters[key].map { bulk("\($0)") } ?? "$-1\r\n"
        case ("SET", let key): counters[key] = Int(words[2])
        case ("FLUSHALL", _): counters = [:]
        case ("INFO", _):
            return bulk(
                "# Replication\r\nrole:master\r\nmaster_replid:\(replicationID)\r\nmaster_repl_offset:\(stream.count)\r\n"
                    + "# Keyspace\r\n"
            )
        case ("CONFIG", "GET"): return "*2\r\n" + bulk(words[2]) + bulk(settings[words[2]] ?? "")
        case ("CONFIG", "SET"): settings[words[2]] = words[3]
        case ("CONFIG", "REWRITE"): settingsFile = settings
        case ("CLIENT", "LIST"): return bulk("")
        case ("PSUBSCRIBE", let pattern): return "*3\r\n" + bulk("psubscribe") + bulk(pattern) + ":1\r\n"
        default: break
        }
        return "+OK\r\n"
    }

    private var dump: [UInt8] {
        var bytes = ByteBuffer()
        var layout = RDBLayout()
        RDBLayout.appendHeader(
            version: Int(DumpPayload.versionWritten), writtenBy: "7.0.0", nowMilliseconds: 0, to: &bytes)
        for (key, count) in counters.sorted(by: { $0.key < $1.key }) {
            var value = ByteBuffer()
            value.append(DumpPayload.typeString)
            "\(count)".withBytes { RDBString.append($0, to: &value) }
            key.withBytes { layout.append(key: $0, value.view, database: 0, deadline: nil, to: &bytes) }
        }
        bytes.append(RDBLayout.endMarker)
        bytes.append(littleEndian: crc64(bytes.view, continuing: 0))
        return bytes.array
    }

    private func serveReplica(_ connection: Connection) throws {
        var sentBytes = stream.count
        var acknowledgements = ByteBuffer()
        let dump = dump
        connection.append(
            raw: Array("+FULLRESYNC \(replicationID) \(sentBytes)\r\n$\(dump.count)\r\n".utf8) + dump, expecting: 0)
        while true {
            try connection.flush()
            let news = stream.view.dropFirst(exchange(&sentBytes, with: stream.count)).array
            process?.sleep(microseconds: 5000 + streamDelayMilliseconds * 1000)
            connection.append(raw: news, expecting: 0)
            _ = try connection.receiveBytes(into: &acknowledgements)
        }
    }
}
