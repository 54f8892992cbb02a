/// `a2 certificates` on the command line.
import A2Options

extension Subcommand {
    public static let certificates = Subcommand(
        "certificates", "Create TLS certificates.",
        flags: [
            CommandFlag("dir", value: "DIR", "Directory of the certificates and keys. Default: ./certificates."),
            CommandFlag("days", value: "N", "Validity in days. Default: 365, or 3650 for the CA."),
            SharedFlags.json, SharedFlags.quiet,
        ],
        verbs: [
            Subcommand(
                "authority", "Create the CA: ca.crt and ca.key.",
                examples: [("a2 certificates authority", "run once; distribute ca.crt and keep ca.key secret")]),
            Subcommand(
                "server", "Create NAME.crt and NAME.key for a node.", operands: "NAME...", operandsMin: 1,
                operandsMax: .max,
                examples: [
                    (
                        "a2 certificates server localhost 127.0.0.1",
                        "list every name and address that clients connect to"
                    )
                ]),
            Subcommand(
                "client", "Create client.USER.crt and client.USER.key.", operands: "USER", operandsMin: 1,
                operandsMax: 1,
                examples: [("a2 certificates client shop", "authenticate as shop if tls-auth-clients-user is CN")]),
        ],
        description:
            "Private keys use the P-256 curve and are readable only by their owner. Existing files are never "
            + "overwritten. Links between nodes need no certificates. a2-replication(7) has a complete example "
            + "with TLS and users.")
}
