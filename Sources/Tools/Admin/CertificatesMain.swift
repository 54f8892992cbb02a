/// `a2 certificates`: creates a CA and signs node and user certificates.
import A2Base
import A2OS
import A2Options
import A2TLS
import A2ToolSupport

public enum CertificatesMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            let names = arguments.operands
            if let bad = names.first(where: { $0.isEmpty || $0.contains { "/, ".contains($0) } }) {
                throw ToolFailure.usage("'\(bad)' is no name")
            }
            do {
                switch tool.verb {
                case "authority": try make(.authority, "ca", tool)
                case "server": try make(.server(names: names), names[0], tool)
                case "client": try make(.client(user: names[0]), "client.\(names[0])", tool)
                default: throw UsageError("certificates needs a verb: authority, server or client")
                }
            } catch let failure as TLSFailure { throw ToolFailure.refused(failure.description) }
            return ExitStatus.success
        }
    }

    private static func make(_ purpose: Certificate.Purpose, _ stem: String, _ tool: Tool) throws {
        let directory = tool.value("dir") ?? "./certificates"
        let certificatePath = "\(directory)/\(stem).crt"
        let keyPath = "\(directory)/\(stem).key"
        if let taken = [certificatePath, keyPath].first(where: { Files.permissions($0) != nil }) {
            throw ToolFailure.refused("\(taken) already exists: move it away first")
        }
        var issuer: (Certificate, PrivateKey)?
        if tool.verb != "authority" {
            guard Files.permissions("\(directory)/ca.key") != nil else {
                throw ToolFailure.refused("\(directory) has no ca.key: run 'a2 certificates authority' first")
            }
            issuer = try (Certificate(file: "\(directory)/ca.crt"), PrivateKey(file: "\(directory)/ca.key"))
        }
        let days = try tool.arguments.integer("days", in: 1...36_500) ?? (issuer == nil ? 3650 : 365)
        if let left = issuer?.0.secondsLeft, left <= 0 {
            throw ToolFailure.refused(
                "\(directory)/ca.crt has expired: run 'a2 certificates authority' with another --dir, and give the "
                    + "clients the new ca.crt")
        }
        let key = try PrivateKey()
        let certificate = try Certificate(purpose, for: key, days: days, signedBy: issuer)
        try Files.create(keyPath, key.pem, permissions: 0o600)
        try Files.create(certificatePath, certificate.pem, permissions: 0o644)
        let facts: [(String, String)] = [
            ("certificate", certificatePath), ("key", keyPath), ("sha256", certificate.fingerprint),
        ]
        if tool.isJSON {
            tool.printJSON { json in for (name, value) in facts { json.field(name, value) } }
        } else if !tool.isQuiet {
            tool.print(facts.map { ("\($0)", $1) })
        }
    }

}
