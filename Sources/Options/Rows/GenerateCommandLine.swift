/// `a2 generate` on the command line.

extension Subcommand {
    public static let generate = Subcommand(
        "generate", "Write files to deploy and monitor a2 with.", operands: "KIND", operandsMin: 1, operandsMax: 1,
        operandWords: ["unit", "dockerfile", "compose", "kubernetes", "dashboard", "alerts", "debian"],
        flags: [
            CommandFlag("out", value: "DIR", "Write into this directory, and overwrite nothing. Default: print."),
            CommandFlag("man-dir", value: "DIR", "For debian: the man directory of a2's source. Default: ./man."),
        ],
        description:
            "KIND is unit for systemd, dockerfile, compose for three regions, kubernetes, dashboard for Grafana, alerts for "
            + "Prometheus, or debian for the tree of a package with this binary. The head of each file says how to use it.",
        examples: [
            ("a2 generate compose > compose.yaml", "three regions with TLS"),
            (
                "a2 generate debian --out tree && dpkg-deb --root-owner-group -b tree .",
                "a package; build a2 with --static-swift-stdlib"
            ),
        ])
}
