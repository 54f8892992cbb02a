/// What `:keys` does with the chosen keys. It runs on the ordinary screen, so that its undo command stays there.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient

struct KeyAction {
    enum Kind { case edit, expire, delete, export }
    enum Outcome { case unchanged, changed, quitting }

    let kind: Kind
    let keys: [[UInt8]]
    /// More keys may match than the browser has loaded.
    let isOfPartialScan: Bool

    /// Returns whether keys may have changed.
    func run(_ session: ConsoleSession) -> Bool {
        if kind == .edit { return KeyEditing.run(session, keys) == ExitStatus.success }
        guard session.prompt.isPlain else {
            session.fail(":keys cannot do that inside MULTI, SUBSCRIBE or MONITOR", ExitStatus.usage)
            return false
        }
        let names = keys.prefix(3).map { ViewText.key(Array($0.prefix(60))) }.joined(separator: ", ")
        Terminal.print("\(count(keys.count)) on \(session.endpoint.label): \(names)\(keys.count > 3 ? ", ..." : "")\n")
        if isOfPartialScan, keys.count > 1 { Terminal.print("Keys that the scan has not loaded are not included.\n") }
        do {
            if kind == .export {
                Terminal.print("Exported. To import: \(try save(as: "keys", session))\n")
                return false
            }
            guard let change = askForChange(session) else {
                Terminal.print("Not done.\n")
                return false
            }
            Terminal.print("To undo: \(try save(as: "undo", session))\n")
            var changedCount = 0
            defer { Terminal.print("\(kind == .delete ? "Deleted" : "Changed") \(count(changedCount)).\n") }
            for key in keys where try session.askOwner(change(key)).integer == 1 { changedCount += 1 }
        } catch let failure as CallFailure {
            _ = session.failed(failure)
        } catch { session.fail("\(error). No key was changed", ExitStatus.negative) }
        return kind != .export
    }

    private func count(_ number: Int) -> String { "\(number) key\(number == 1 ? "" : "s")" }

    /// Asks the user to confirm the deletion or to enter a TTL. Returns a function that builds the command for one key;
    /// nil if the user declines.
    private func askForChange(_ session: ConsoleSession) -> (([UInt8]) -> [[UInt8]])? {
        func confirms(_ question: String) -> Bool {
            ["y", "yes"].contains(session.askLine?("\(question)? (yes/no) ")?.lowercased())
        }
        if kind == .delete { return confirms("Delete \(count(keys.count))") ? { request("UNLINK", $0) } : nil }
        let answer = session.askLine?("New TTL, such as 90s or 12h, or never: ") ?? ""
        if answer == "never" {
            return confirms("Remove the TTL of \(count(keys.count))") ? { request("PERSIST", $0) } : nil
        }
        guard let milliseconds = parseDuration(answer)?.milliseconds, milliseconds > 0,
            confirms("Let \(count(keys.count)) expire in \(ViewNumber.duration(milliseconds: Int64(milliseconds)))")
        else { return nil }
        return { request("PEXPIRE", $0) + request("\(milliseconds)") }
    }

    /// Writes the keys to a new file in the current directory. Returns the shell command that restores them.
    private func save(as purpose: String, _ session: ConsoleSession) throws -> String {
        let digits = String(unixMilliseconds: SystemClock.wallMilliseconds).filter(\.isNumber)
        let path =
            "a2-\(purpose)-\(digits.prefix(8))-\(digits.dropFirst(8).prefix(6))-\(Entropy.bytes(3).hexadecimal).txt"
        let file = try Files.open(path, for: .replace, permissions: 0o600)
        Terminal.print("Saving \(count(keys.count)) in \(path).\n")
        do {
            let export = KeyExport(ask: session.askOwner) { [descriptor = file.number] words in
                // Every argument has quotes, because the console refuses a line with a bare |.
                let line =
                    ([Quoting.word(words[0])] + words.dropFirst().map(Quoting.quoted)).joined(separator: " ") + "\n"
                try Files.write(Array(line.utf8), to: descriptor, named: path)
            }
            for key in keys { try export.add(key) }
            try StreamFile.sync(file.number, named: path)
        } catch {
            _ = RawFile.remove(path)
            throw error
        }
        return "a2 console \(session.connectionFlags) < \(path)"
    }
}

extension ConsoleSession {
    /// The arguments that lead another console to the same database, without the password.
    fileprivate var connectionFlags: String {
        var words: [String]
        if let name = nodes.endpoints.first(where: { $0.description == endpoint.description })?.name ?? endpoint.name {
            words = ["--node", name]
        } else {
            words = endpoint.socketPath.map { ["-s", $0] } ?? ["-h", endpoint.host, "-p", "\(endpoint.port)"]
            if connection?.isEncrypted == true { words += ["--tls"] + ClientSecurity.givenFlags }
            if let user = endpoint.user { words += ["--user", user] }
            if endpoint.password != nil { words.append("--askpass") }
        }
        words += ["-n", "\(prompt.database)"]
        return words.map(\.shellWord).joined(separator: " ")
    }
}
