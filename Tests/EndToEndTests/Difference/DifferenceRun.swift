/// Plays steps on both servers, and reports where their replies differ.
import A2TestSupport

struct Mismatch {
    /// Index of the step in the list played.
    let index: Int
    let step: Step
    let expected: String
    let actual: String
    let reason: String
}

final class DifferenceRun {
    let oracle: Endpoint
    let subject: Endpoint
    /// The number of float replies that were equal as numbers but not as text. The servers' data may differ after each.
    private(set) var lastDigitDifferences = 0
    /// The number of commands that only a2 has refused, as `IntendedDifference` allows. The servers' data differs after
    /// each.
    private(set) var intendedRefusals = 0
    private var watches = [Watch(), Watch()]
    /// Per command, how many replies of the oracle were errors and how many were not: a generator that only
    /// provokes errors compares little.
    private(set) var coverage: [String: (answers: Int, errors: Int)] = [:]
    /// For each connection, the commands queued in its transaction; nil outside a transaction.
    private var transactions: [[QueuedCommand]?] = [nil, nil]

    init(oracle: Endpoint, subject: Endpoint) {
        self.oracle = oracle
        self.subject = subject
    }

    /// Starts from two empty servers.
    func reset() throws {
        try oracle.reset()
        try subject.reset()
        transactions = [nil, nil]
        watches = [Watch(), Watch()]
    }

    /// Plays `steps` in their batches, and returns the first difference; nil if there is none. `offset` is added to the
    /// index of the reported step.
    func play(_ steps: [Step], offset: Int = 0) throws -> Mismatch? {
        var start = 0
        while start < steps.count {
            if case .procedure(let procedure) = steps[start].action {
                if let found = try perform(procedure, steps[start], offset + start) { return found }
                start += 1
                continue
            }
            var end = start
            while end < steps.count, steps[end].batch == steps[start].batch,
                steps[end].connection == steps[start].connection, case .command = steps[end].action
            {
                end += 1
            }
            if let found = try playBatch(steps[start..<end], offset) { return found }
            start = end
        }
        return nil
    }

    private func playBatch(_ batch: ArraySlice<Step>, _ offset: Int) throws -> Mismatch? {
        guard let connection = batch.first?.connection else { return nil }
        let commands = batch.compactMap { step -> Command? in
            if case .command(let command, _) = step.action { return command }
            return nil
        }
        try oracle.send(commands, on: connection)
        let sendFailure = failure { try subject.send(commands, on: connection) }
        var payloads: [(step: Int, expected: [UInt8], actual: [UInt8])] = []
        for index in batch.indices {
            guard case .command(let command, let comparison) = batch[index].action else { continue }
            let expected: Reply
            do { expected = try oracle.receive(command, on: connection) } catch {
                throw TestSupportError("redis-server, asked \(batch[index].text): \(error)")
            }
            let actual: Reply
            do {
                if let sendFailure { throw TestSupportError(sendFailure) }
                actual = try subject.receive(command, on: connection)
            } catch {
                return Mismatch(
                    index: offset + index, step: batch[index], expected: "\(expected)", actual: "(\(error))",
                    reason: "no reply")
            }
            let isRefused =
                watches[connection].excuses(expected, actual, of: command)
                || Self.isRefusedAsCorrupt(command, expected, actual)
            if expected != .queued { noteForWatches(command, expected, on: connection) }
            if isRefused {
                // The rest of the batch runs on states that differ.
                for later in batch[(index + 1)...] {
                    guard case .command(let command, _) = later.action else { continue }
                    _ = try oracle.receive(command, on: connection)
                    _ = try subject.receive(command, on: connection)
                }
                intendedRefusals += 1
                return nil
            }
            count(expected, batch[index])
            let queued = note(command, expected, comparison, on: connection)
            var found: [(expected: [UInt8], actual: [UInt8])] = []
            let asked = QueuedCommand(command: command, comparison: comparison)
            if let reason = difference(expected, actual, asked, queued: queued, payloads: &found) {
                return Mismatch(
                    index: offset + index, step: batch[index], expected: "\(expected)", actual: "\(actual)",
                    reason: reason)
            }
            if case .float = comparison, expected != actual { lastDigitDifferences += 1 }
            payloads += found.map { (index, $0.expected, $0.actual) }
        }
        let rest = (try? subject.connections[connection].unexpectedBytes()) ?? []
        if !rest.isEmpty, let last = batch.indices.last {
            return Mismatch(
                index: offset + last, step: batch[last], expected: "(nothing more)", actual: escaped(rest),
                reason: "more replies than commands")
        }
        return try comparePayloads(payloads, batch, offset)
    }

    /// A queued command takes effect at its EXEC, and the other connection may have sent a WATCH in between.
    private func noteForWatches(_ command: Command, _ expected: Reply, on connection: Int) {
        let executed = command.names("EXEC") && expected.elements != nil ? transactions[connection] ?? [] : []
        for watcher in watches.indices {
            for queued in executed { watches[watcher].note(queued.command, isOwn: false) }
            watches[watcher].note(command, isOwn: !expected.isError && watcher == connection)
        }
    }

    /// String commands never write to the keys named {sketch}, so a corrupt value there is a finding.
    private static func isRefusedAsCorrupt(_ command: Command, _ expected: Reply, _ actual: Reply) -> Bool {
        guard command.names("PFADD"), case .integer = expected, actual.string?.hasPrefix("INVALIDOBJ") == true
        else { return false }
        return !String(decoding: command[1], as: UTF8.self).contains("{sketch}")
    }

    private func count(_ expected: Reply, _ step: Step) {
        guard expected != .queued else { return }
        let name = step.name
        guard let word = name.split(separator: " ").first, knownNames.contains(String(word)) else { return }
        if expected.isError {
            coverage[name, default: (0, 0)].errors += 1
        } else {
            coverage[name, default: (0, 0)].answers += 1
        }
    }

    /// Updates `transactions` from the oracle's reply. Returns the queued commands if this command ends a transaction,
    /// so that the reply to EXEC can be compared element by element; otherwise an empty list.
    private func note(
        _ command: Command, _ expected: Reply, _ comparison: Comparison, on connection: Int
    ) -> [QueuedCommand] {
        if expected == .queued {
            transactions[connection]?.append(QueuedCommand(command: command, comparison: comparison))
            return []
        }
        let name = String(decoding: command.first ?? [], as: UTF8.self).uppercased()
        switch name {
        case "MULTI" where !expected.isError: transactions[connection] = []
        case "EXEC" where command.count == 1, "DISCARD" where command.count == 1, "RESET" where command.count == 1:
            defer { transactions[connection] = nil }
            return transactions[connection] ?? []
        default: break
        }
        return []
    }

    /// Each side must read the other's payload as the same value.
    private func comparePayloads(
        _ payloads: [(step: Int, expected: [UInt8], actual: [UInt8])], _ batch: ArraySlice<Step>, _ offset: Int
    ) throws -> Mismatch? {
        for (index, expected, actual) in payloads {
            let wanted = try oracle.value(ofPayload: expected)
            let pairs = [
                ("redis reads the subject's payload as", try oracle.value(ofPayload: actual)),
                ("the subject reads its own payload as", try subject.value(ofPayload: actual)),
                ("the subject reads redis' payload as", try subject.value(ofPayload: expected)),
            ]
            for (name, value) in pairs where value != wanted {
                return Mismatch(
                    index: offset + index, step: batch[index], expected: "\(wanted)", actual: "\(value)",
                    reason: "\(name) something else (redis' payload \(escaped(expected)), subject's \(escaped(actual)))"
                )
            }
        }
        return nil
    }

    private func failure(_ body: () throws -> Void) -> String? {
        do {
            try body()
            return nil
        } catch { return "\(error)" }
    }

    // MARK: Procedures

    private func perform(_ procedure: Procedure, _ step: Step, _ index: Int) throws -> Mismatch? {
        guard transactions[step.connection] == nil else { return nil }
        func mismatch(_ expected: String, _ actual: String, _ reason: String) -> Mismatch? {
            Mismatch(index: index, step: step, expected: expected, actual: actual, reason: reason)
        }
        let connection = step.connection
        func both<Value>(_ body: (Endpoint) throws -> Value) throws -> (Value, Result<Value, any Error>) {
            (try body(oracle), Result { try body(subject) })
        }
        switch procedure {
        case .fullScan(let options):
            let (expected, actual) = try both { try self.fullScan($0, options, connection) }
            let found = (try? actual.get())
            return found == expected ? nil : mismatch("\(expected)", "\(actual)", "different keys from a full scan")
        case .randomKey:
            return try randomKeyMismatch(connection).flatMap { mismatch($0.0, $0.1, "a key that does not exist") }
        case .awaitExpiry(let key):
            for endpoint in [oracle, subject] {
                let gone = try poll(forSeconds: 40) {
                    try endpoint.call([Array("EXISTS".utf8), key], on: connection) == .integer(0)
                }
                if !gone {
                    return mismatch("gone", "still there", "\(endpoint.server.kind.rawValue) does not expire it")
                }
            }
            return nil
        case .silenced(let commands, let replies):
            // An ECHO follows the commands, so that a missing or extra reply shows in the position of its answer.
            let marker: Command = [Array("ECHO".utf8), Array("end of the silenced commands".utf8)]
            let (expected, actual) = try both {
                try self.replies($0, commands: commands + [marker], count: replies + 1, connection: connection)
            }
            let found = try? actual.get()
            return found == expected ? nil : mismatch("\(expected)", "\(actual)", "different replies")
        case .closing(let commands):
            let (expected, actual) = try both { endpoint -> [UInt8] in
                try endpoint.send(commands, on: connection)
                let bytes = try endpoint.connections[connection].receiveToEnd()
                try endpoint.reopen(connection)
                return bytes
            }
            let found = try? actual.get()
            return found == expected
                ? nil : mismatch(escaped(expected), found.map { escaped($0) } ?? "\(actual)", "different last words")
        }
    }

    private func fullScan(_ endpoint: Endpoint, _ options: Command, _ connection: Int) throws -> [String] {
        var cursor = Array("0".utf8)
        var keys: Set<String> = []
        for _ in 0..<10_000 {
            let reply = try endpoint.call([Array("SCAN".utf8), cursor] + options, on: connection)
            guard let parts = reply.elements, parts.count == 2, let next = parts[0].bytes, let page = parts[1].elements
            else { return ["\(reply)"] }
            for key in page { keys.insert("\(key)") }
            cursor = next
            if cursor == [48] { return keys.sorted() }
        }
        throw TestSupportError("a scan that does not end")
    }

    private func randomKeyMismatch(_ connection: Int) throws -> (String, String)? {
        let expected = try oracle.call([Array("RANDOMKEY".utf8)], on: connection)
        let actual: Reply
        do { actual = try subject.call([Array("RANDOMKEY".utf8)], on: connection) } catch {
            return ("\(expected)", "(\(error))")
        }
        guard expected.typeName == actual.typeName else { return ("\(expected)", "\(actual)") }
        guard let key = actual.bytes, !actual.isError else {
            return expected == actual ? nil : ("\(expected)", "\(actual)")
        }
        let exists = try oracle.call([Array("EXISTS".utf8), key], on: connection)
        return exists == .integer(1) ? nil : ("a key like \(expected)", "\(actual)")
    }

    private func replies(
        _ endpoint: Endpoint, commands: [Command], count: Int, connection: Int
    ) throws -> [Reply] {
        try endpoint.send(commands, on: connection)
        var all: [Reply] = []
        for _ in 0..<count { all.append(try endpoint.receive(commands[0], on: connection)) }
        return all
    }
}

/// The keys that a connection watches, and whether SETBIT or BITFIELD has touched them since.
private struct Watch {
    private var keys: Set<[UInt8]> = []
    private var hasBitsWritten = false

    /// Updates the watch for a command. `isOwn` means that the watching connection sent it, and that the server
    /// accepted it.
    mutating func note(_ command: Command, isOwn: Bool) {
        switch String(decoding: command.first ?? [], as: UTF8.self).uppercased() {
        case "WATCH" where isOwn: keys.formUnion(command.dropFirst())
        case "EXEC" where isOwn, "DISCARD" where isOwn, "UNWATCH" where isOwn, "RESET" where isOwn: self = Watch()
        case "SETBIT", "BITFIELD":
            if command.count > 1, keys.contains(command[1]) { hasBitsWritten = true }
        default: break
        }
    }

    /// Whether the replies show this intended difference: a2 aborts an EXEC because SETBIT or BITFIELD has touched a
    /// watched key, while Redis runs it. See `IntendedDifference`.
    func excuses(_ expected: Reply, _ actual: Reply, of command: Command) -> Bool {
        guard hasBitsWritten, case .array = expected, actual == .null || actual == .nullArray else { return false }
        return String(decoding: command.first ?? [], as: UTF8.self).uppercased() == "EXEC"
    }
}
