/// The pages of section 7, which are made here and checked in.
import Glibc
import Testing

@testable import Commands

/// One at a time and in this order: the first tests may rewrite what the last one reads.
@Suite(.serialized) struct CommandPagesTests {
    private static let root = #filePath.split(separator: "/").dropLast(3).reduce("") { $0 + "/" + $1 }

    private func contents(_ name: String) throws -> String {
        let file = try #require(fopen(Self.root + "/" + name, "r"))
        defer { fclose(file) }
        var (bytes, chunk) = ([UInt8](), [UInt8](repeating: 0, count: 4096))
        while case let count = fread(&chunk, 1, chunk.count, file), count > 0 { bytes += chunk[..<count] }
        return String(decoding: bytes, as: UTF8.self)
    }

    private func rewrite(_ name: String, _ text: String) throws {
        guard getenv("A2_REWRITE") != nil else { return }
        let file = try #require(fopen(Self.root + "/" + name, "w"))
        fputs(text, file)
        fclose(file)
    }

    @Test(
        "The pages made here are the ones checked in; A2_REWRITE=1 writes them",
        arguments: [
            (CommandPages.manualName, CommandPages.manual), (ReplicationPage.manualName, ReplicationPage.manual),
            (DurabilityPage.manualName, DurabilityPage.manual),
            (UndoPage.manualName, UndoPage.manual),
        ])
    func manual(_ name: String, _ text: String) throws {
        try rewrite("man/" + name, text)
        #expect(try contents("man/" + name) == text, "man/\(name) is out of date")
    }

    @Test("The page names every command")
    func complete() {
        for row in CommandTable.shared.commands {
            #expect(CommandPages.manual.contains(".It Ic \"\(row.name)\""))
            for one in row.subcommands {
                #expect(CommandPages.manual.contains(".It Ic \"\(row.name) \(one.name)\""))
            }
        }
    }

    @Test(
        "mandoc finds nothing to warn of in the pages",
        arguments: [
            CommandPages.manualName, DurabilityPage.manualName, ReplicationPage.manualName, UndoPage.manualName,
        ])
    func lint(_ name: String) {
        let check = "command -v mandoc >/dev/null || exit 0; mandoc -T lint -W warning man/\(name)"
        #expect(system("cd '\(Self.root)' && { \(check); }") == 0)
    }
}
