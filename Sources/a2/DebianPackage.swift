/// The file tree of `a2 generate debian`. It needs no maintainer scripts, because systemd creates the user and the
/// directories.
import A2Base
import A2Manual
import A2OS
import A2Options

enum DebianPackage {
    private static var maintainer: String {
        "\(Environment.all["DEBFULLNAME"] ?? "The a2 authors") <\(Environment.all["DEBEMAIL"] ?? "local-build@a2.invalid")>"
    }

    private static var control: String {
        #if arch(arm64)
            let architecture = "arm64"
        #else
            let architecture = "amd64"
        #endif
        let debian = DebianRelease.linked
        let libraries = debian.libraryPackages.map { $0 == "libcurl4" ? "libcurl4 (>= 7.88)" : $0 }
        return """
            Package: a2
            Version: \(Version.number)
            Architecture: \(architecture)
            Maintainer: \(maintainer)
            Section: database
            Priority: optional
            Depends: ca-certificates, libc6 (>= \(debian.glibcVersion)), libgcc-s1, libstdc++6, \(libraries.joined(separator: ", "))
            Description: Redis-compatible active-active database
             Every region accepts writes, and conflict-free replicated data types merge
             them. Start it with: systemctl enable --now a2

            """
    }

    /// The changelog is dated by SOURCE_DATE_EPOCH if that is set, so that the package is reproducible.
    private static var changelog: String {
        let seconds =
            Environment.all["SOURCE_DATE_EPOCH"].flatMap { Int($0) } ?? Int(SystemClock.wallMilliseconds / 1000)
        return """
            a2 (\(Version.number)) unstable; urgency=medium

              * Package of a2 \(Version.number).

             -- \(maintainer)  \(SystemClock.mailDate(unixSeconds: seconds))

            """
    }

    static func files(licensePath: String) throws(UsageError) -> [GeneratedFile] {
        var files: [GeneratedFile] = [
            ("DEBIAN/control", control), ("DEBIAN/conffiles", "/etc/a2/a2.toml\n"),
            ("etc/a2/a2.toml", Settings.generatedConfiguration), ("usr/share/doc/a2/changelog", changelog),
            ("lib/systemd/system/a2.service", try ServiceUnit.text(executable: "/usr/bin/a2", flags: [])),
        ]
        let completions = [
            "bash": "bash-completion/completions/a2", "zsh": "zsh/vendor-completions/_a2",
            "fish": "fish/vendor_completions.d/a2.fish",
        ]
        files += completions.map { ("usr/share/\($1)", Completions.script(for: $0) ?? "") }
        for name in ManualPages.generated {
            files.append(("usr/share/man/man\(name.suffix(1))/\(name)", ManualPages.page(name) ?? ""))
        }
        if let license = try? Files.read(licensePath) {
            files.append(("usr/share/doc/a2/copyright", String(decoding: license, as: UTF8.self)))
        } else {
            Terminal.printError("a2: cannot read \(licensePath), so the package will lack it; set --license\n")
        }
        return files
    }

    /// Adds the binary, and compresses what Debian's policy wants compressed.
    static func finish(tree: String, _ files: [GeneratedFile]) throws(SystemError) {
        var binary = try Files.read(ProcessFacts.executablePath)
        let maps = String(decoding: try Files.read("/proc/self/maps"), as: UTF8.self)
        if maps.split(separator: "\n").contains(where: { $0.hasSuffix("/libswiftCore.so") }) {
            Terminal.printError(
                "a2: this binary needs Swift's libraries; for a package, link it with --static-swift-stdlib\n")
        } else {
            removeSearchPath(from: &binary)
        }
        let path = "\(tree)/usr/bin/a2"
        try Files.create(path, binary, permissions: 0o755)
        run("strip", ["--remove-section=.comment", "--remove-section=.note", "--", path])
        let documents = files.map(\.path).filter { $0.hasPrefix("usr/share/man/") || $0.hasSuffix("/changelog") }
        run("gzip", ["-9n", "--"] + documents.map { "\(tree)/\($0)" })
    }

    private static func run(_ program: String, _ arguments: [String]) {
        if (try? Subprocess(program, arguments, output: 2).wait()) == 0 { return }
        Terminal.printError("a2: \(program) is missing or has failed, so the package will not follow Debian's policy\n")
    }

    /// Deletes RPATH and RUNPATH from the dynamic section of a 64-bit ELF file. The linker points them into the
    /// toolchain, where another machine's users might be able to put libraries.
    private static func removeSearchPath(from binary: inout [UInt8]) {
        func number(_ offset: Int, bytes: Int) -> Int {
            binary[offset..<offset + bytes].reversed().reduce(0) { $0 &<< 8 | Int($1) }
        }
        let headers = (0..<number(56, bytes: 2)).map { number(32, bytes: 8) + $0 * number(54, bytes: 2) }
        let dynamicSegment = 2
        let searchPathTags = [15, 29]
        let entryBytes = 16
        guard let header = headers.first(where: { number($0, bytes: 4) == dynamicSegment }) else { return }
        let start = number(header + 8, bytes: 8)
        let length = number(header + 32, bytes: 8)
        let kept = stride(from: start, to: start + length, by: entryBytes)
            .filter { !searchPathTags.contains(number($0, bytes: 8)) }.flatMap { binary[$0..<$0 + entryBytes] }
        binary.replaceSubrange(start..<start + length, with: kept + [UInt8](repeating: 0, count: length - kept.count))
    }
}
