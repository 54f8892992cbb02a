/// The file tree of `a2 generate debian`, to which .ci/release adds the binary. It needs no maintainer scripts, because
/// systemd creates the user and the directories.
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
        return """
            Package: a2
            Version: \(Version.number)
            Architecture: \(architecture)
            Maintainer: \(maintainer)
            Section: database
            Priority: optional
            Depends: ca-certificates, libc6 (>= 2.34), libssl3
            Recommends: libcurl4 (>= 7.88)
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
}
