/// `a2 generate`: prints the templates of the Manual module, or writes them into a directory.
import A2GRPC
import A2Manual
import A2OS
import A2Options

typealias GeneratedFile = (path: String, text: String)

func generate(_ arguments: ParsedArguments) throws(UsageError) -> Int32 {
    let kind = arguments.operands[0]
    if kind != "kubernetes", let flag = ["region", "regions", "domain"].first(where: arguments.has) {
        throw arguments.usage("--\(flag) is for kubernetes")
    }
    let files: [GeneratedFile] =
        switch kind {
        case "unit": [("a2.service", try ServiceUnit.text(executable: ProcessFacts.executablePath, flags: []))]
        case "dockerfile": [("Dockerfile", ContainerFiles.dockerfile)]
        case "compose": [("compose.yaml", ContainerFiles.compose)]
        case "kubernetes":
            [
                (
                    "a2.yaml",
                    try KubernetesSet(
                        region: arguments.value("region"), regions: arguments.list("regions"),
                        domain: arguments.value("domain")
                    ).text
                )
            ]
        case "helm": HelmChart.files
        case "dashboard": [("dashboard.json", MonitoringFiles.dashboard)]
        case "alerts": [("alerts.yaml", MonitoringFiles.alerts)]
        case "debian": try DebianPackage.files(licensePath: arguments.value("license") ?? "LICENSE")
        case "proto": ProtoFile.served.map { ($0.path, $0.text) }
        default: throw UsageError("generate needs one of: \(arguments.subcommand.operandWords.joined(separator: ", "))")
        }
    guard let directory = arguments.value("output"), !directory.isEmpty else {
        guard kind != "helm" else { throw UsageError("a chart is several files: give --output DIR") }
        guard kind != "debian" else { throw UsageError("a package is several files: give --output DIR") }
        Terminal.print(files.map(\.text).joined(separator: "\n"))
        return ExitStatus.success
    }
    do throws(SystemError) {
        for file in files { try Files.create("\(directory)/\(file.path)", Array(file.text.utf8), permissions: 0o644) }
        return ExitStatus.success
    } catch {
        Terminal.printError("a2: \(error)\n")
        return ExitStatus.negative
    }
}
