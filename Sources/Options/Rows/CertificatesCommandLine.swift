/// `a2 certificates` on the command line.

extension Subcommand {
    public static let certificates = Subcommand(
        "certificates", "Make certificates for TLS.",
        flags: [
            CommandFlag("dir", value: "DIR", "Where the files are. Default: ./certificates."),
            CommandFlag("days", value: "N", "For how long it is valid. Default: 365, and 3650 for the authority."),
            SharedFlags.json, SharedFlags.quiet,
        ],
        verbs: [
            Subcommand(
                "authority", "Make ca.crt and ca.key, which sign the others.",
                examples: [("a2 certificates authority", "once; clients and nodes get ca.crt, and never ca.key")]),
            Subcommand(
                "server", "Make NAME.crt and NAME.key for a node.", operands: "NAME...", operandsMin: 1,
                operandsMax: .max,
                examples: [("a2 certificates server localhost 127.0.0.1", "every name and address that clients dial")]),
            Subcommand(
                "client", "Make client.USER.crt and client.USER.key.", operands: "USER", operandsMin: 1, operandsMax: 1,
                examples: [("a2 certificates client shop", "logs in as shop where tls-auth-clients-user is CN")]),
        ],
        description:
            "Keys are on P-256, and only their owner can read them. No file is overwritten. Links between nodes need "
            + "no certificates. a2-replication(7) has a cluster with TLS and users from start to end.")
}
