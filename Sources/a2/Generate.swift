/// `a2 generate`: prints the templates of the Manual module, or writes them into a directory.
import Manual
import OS
import Options

private typealias GeneratedFile = (path: String, text: String)

func generate(_ arguments: Arguments) throws(UsageError) -> Int32 {
    let kind = arguments.operands[0]
    let files: [GeneratedFile] =
        switch kind {
        case "unit": [("a2.service", try ServiceUnit.text(executable: ProcessFacts.executablePath, flags: []))]
        case "dockerfile": [("Dockerfile", ContainerFiles.dockerfile)]
        case "compose": [("compose.yaml", ContainerFiles.compose)]
        case "kubernetes": [("a2.yaml", ContainerFiles.kubernetes)]
        case "dashboard": [("dashboard.json", MonitoringFiles.dashboard)]
        case "alerts": [("alerts.yaml", MonitoringFiles.alerts)]
        case "debian": try debianFiles(manDirectory: arguments.value("man-dir") ?? "man")
        default: throw UsageError("generate needs one of: \(arguments.subcommand.operandWords.joined(separator: ", "))")
        }
    guard let directory = arguments.value("out"), !directory.isEmpty else {
        guard files.count == 1 else { throw UsageError("a package is several files: give --out DIR") }
        Terminal.print(files[0].text)
        return ExitStatus.success
    }
    do throws(SystemError) {
        for file in files { try Files.create("\(directory)/\(file.path)", Array(file.text.utf8), permissions: 0o644) }
        if kind == "debian" {
            try Files.create("\(directory)/usr/bin/a2", Files.read(ProcessFacts.executablePath), permissions: 0o755)
        }
        return ExitStatus.success
    } catch {
        Terminal.printError("a2: \(error)\n")
        return ExitStatus.negative
    }
}

/// The package needs no maintainer scripts, because systemd creates the user and the directories.
private func debianFiles(manDirectory: String) throws(UsageError) -> [GeneratedFile] {
    #if arch(arm64)
        let architecture = "arm64"
    #else
        let architecture = "amd64"
    #endif
    let control = """
        Package: a2
        Version: \(Version.number)
        Architecture: \(architecture)
        Maintainer: \(Environment.all["DEBFULLNAME"] ?? "Local build") <\(Environment.all["DEBEMAIL"] ?? "root@localhost")>
        Section: database
        Priority: optional
        Depends: libc6 (>= 2.36), libedit2, libgcc-s1, libluajit-5.1-2, libssl3, libstdc++6, libxxhash0
        Description: Redis-compatible active-active database
         Every region takes every write, and nodes that have seen the same writes show
         the same data. Start it with: systemctl enable --now a2

        """
    var files: [GeneratedFile] = [
        ("DEBIAN/control", control), ("DEBIAN/conffiles", "/etc/a2/a2.toml\n"),
        ("etc/a2/a2.toml", Settings.generatedConfiguration),
        ("lib/systemd/system/a2.service", try ServiceUnit.text(executable: "/usr/bin/a2", flags: [])),
    ]
    let completions = [
        "bash": "bash-completion/completions/a2", "zsh": "zsh/vendor-completions/_a2",
        "fish": "fish/vendor_completions.d/a2.fish",
    ]
    files += completions.map { ("usr/share/\($1)", Completions.script(for: $0) ?? "") }
    for name in ManualPages.generated + ManualPages.handwritten {
        let path = "\(manDirectory)/\(name)"
        if let text = ManualPages.page(name) ?? (try? String(decoding: Files.read(path), as: UTF8.self)) {
            files.append(("usr/share/man/man\(name.suffix(1))/\(name)", text))
        } else {
            Terminal.printError("a2: cannot read \(path), so the package will lack this page; set --man-dir\n")
        }
    }
    return files
}
