/// `:function`: loads function libraries from files, or edits them in the user's editor.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient

enum LibraryEditing {
    @Sendable
    static func run(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        let texts = words.map { String(decoding: $0, as: UTF8.self) }
        do {
            if texts.count == 2, texts[0] == "edit" { return try edit(texts[1], session) }
            guard texts.count > 1, texts[0] == "load" else {
                return session.fail("Usage: \(ConsoleCommand.named("function").usage)", ExitStatus.usage)
            }
            return try texts.dropFirst().map { load(try Files.read($0), session) }.max() ?? ExitStatus.success
        } catch let failure as CallFailure {
            return session.failed(failure)
        } catch {
            return session.fail("\(error)", ExitStatus.negative)
        }
    }

    private static func load(_ text: [UInt8], _ session: ConsoleSession) -> Int32 {
        session.run(words: ["FUNCTION", "LOAD", "REPLACE"].map { Array($0.utf8) } + [text])
    }

    private static func text(of name: String, _ session: ConsoleSession) throws -> [UInt8]? {
        try session.ask("FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", name).elements?.first?["library_code"]?.bytes
    }

    private static func edit(_ name: String, _ session: ConsoleSession) throws -> Int32 {
        let stored = try text(of: name, session)
        let before = stored ?? Array("#!lua name=\(name)\n".utf8)
        let file = EditedFile(suffix: "lua")
        let path = file.path
        guard let after = try? file.edit(before) else {
            return session.fail("the editor failed; the text stays in \(path)", ExitStatus.negative)
        }
        session.output.append(after == before ? "nothing changed\n" : difference(before, after))
        session.finishOutput()
        if after != before {
            guard try text(of: name, session) == stored else {
                return session.fail(
                    "another client has changed \(name); the text stays in \(path)", ExitStatus.negative)
            }
            let status = load(after, session)
            guard status == ExitStatus.success else { return session.fail("the text stays in \(path)", status) }
        }
        file.remove()
        return ExitStatus.success
    }

    private static func difference(_ before: [UInt8], _ after: [UInt8]) -> String {
        func lines(_ text: [UInt8]) -> [String] {
            text.split(separator: 10, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        }
        let changes = lines(after).difference(from: lines(before))
        return (changes.removals + changes.insertions).map {
            switch $0 {
            case .remove(let offset, let line, _): "-\(offset + 1)\t\(line)\n"
            case .insert(let offset, let line, _): "+\(offset + 1)\t\(line)\n"
            }
        }.joined()
    }
}
