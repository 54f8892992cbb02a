/// `a2 generate` on the command line.
import A2Options

extension Subcommand {
    public static let generate = Subcommand(
        "generate", "Generate files for deployment and monitoring.", operands: "KIND", operandsMin: 1, operandsMax: 1,
        operandWords: [
            "unit", "dockerfile", "compose", "kubernetes", "helm", "dashboard", "alerts", "debian", "proto",
        ],
        flags: [
            CommandFlag(
                "output", letter: "o", value: "DIR", formerly: "out",
                "Write into this directory instead of standard output. Never overwrites a file."),
            CommandFlag(
                "license", value: "FILE", formerly: "man-dir", "For debian: the licence of a2. Default: ./LICENSE."),
            CommandFlag("region", value: "REGION", "For kubernetes: the region of this file. Default: the first."),
            CommandFlag("regions", value: "LIST", "For kubernetes: all regions, in the same order for each file."),
            CommandFlag("domain", value: "DOMAIN", "For kubernetes in several regions: nodes are a2-ID.DOMAIN."),
        ],
        description:
            "KIND is unit (systemd), dockerfile, compose (three regions), kubernetes, helm (a chart), dashboard (Grafana), "
            + "alerts (Prometheus), debian (the file tree of a package, without the binary) or proto (the gRPC "
            + "services). A comment at the top of the file explains its use.",
        examples: [
            ("a2 generate compose > compose.yaml", "describe a cluster of three regions with TLS"),
            (
                "a2 generate kubernetes --region us --regions eu,us,ap --domain a2.example.com",
                "describe one region of three"
            ),
        ])
}
