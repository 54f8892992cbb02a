/// `a2 backup` on the command line.
import A2Options

extension Subcommand {
    public static let backup = Subcommand(
        "backup", "Back a cluster up to a directory or to S3, and restore it.",
        flags: [SharedFlags.json, SharedFlags.quiet],
        verbs: [backupKey, backupSchedule, backupRun, backupList, backupVerify, backupRestore],
        description: "Each node sends a full backup of its files at intervals, and its log every few seconds. STORE is "
            + "s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes have mounted. See a2 help backup.",
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.negative, "No complete backup covers the time, or a node could not send its own.")
            ],
            environment: [
                ("AWS_ACCESS_KEY_ID", "With AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN, the login to S3."),
                (
                    "AWS_SHARED_CREDENTIALS_FILE",
                    "Otherwise the file with the login, by default ~/.aws/credentials. It is read for each request, "
                        + "and may also set region and endpoint_url. Roles of instances and pods are not used."
                ),
                ("AWS_PROFILE", "The section of that file. Default: default."),
                ("AWS_REGION", "The region of the bucket. Default: AWS_DEFAULT_REGION, or us-east-1."),
                ("AWS_ENDPOINT_URL", "The address of a store other than Amazon's. AWS_ENDPOINT_URL_S3 overrides it."),
                ("AWS_CA_BUNDLE", "The CA certificates for that address."),
                ("TMPDIR", "Where verify and restore unpack the backups of all nodes."),
                SharedFlags.passwordVariable,
            ], seeAlso: ["a2-guide-backup(7)", "a2-snapshot(1)"], sections: [("The store", storeNotes)]))

    private static let storeNotes = [
        "Each node uses the AWS variables of its own process, and needs permission to list, read, write and delete "
            + "under the prefix. Let the bucket abort incomplete multipart uploads after a day, because a node that "
            + "crashes leaves its upload behind.",
        "Every node sends all that it holds, so the store has as many copies as the cluster. A node also sends a "
            + "full backup at each start. A time can be restored if the nodes whose backups cover it have every "
            + "partition and every strong keyspace between them.",
        "A node never keeps its log for the sake of the store. If it has to drop log that it has not sent, it "
            + "reports the finding backup-gap and sends a new full backup. Nodes delete only the backups of their own "
            + "cluster, so delete those of a former cluster by hand.",
        "With a key, objects are encrypted and authenticated with AES-256-GCM, under keys agreed by X25519. The "
            + "nodes have only the public key, so they cannot read a backup. The store does not contain that key. "
            + "Do not publish it: with it and write access, a backup can be forged. Times, sizes and the names of "
            + "nodes are not encrypted. Keep a former key for as long as its backups.",
    ]

    private static let backupNode = SharedFlags.nodes + SharedFlags.address + SharedFlags.credentials

    private static let backupChoice = [
        CommandFlag("key-file", value: "FILE", isRepeatable: true, "Key of the backups. Repeat it for former keys."),
        CommandFlag(
            "until", value: "TIME",
            "Stop just before this time: 10m (ago), 02:14Z, 2026-03-01T03:14:07+01:00 or Unix milliseconds. Default: "
                + "the latest complete time."),
        CommandFlag("cluster-id", value: "ID", "The cluster, if the store has the backups of several."),
        CommandFlag("without", value: "BACKUP", isRepeatable: true, "Ignore this damaged backup of one node."),
    ]

    private static let backupKey = Subcommand(
        "key", "Create a key file unless it exists, and print its public key.", operands: "FILE", operandsMin: 1,
        operandsMax: 1, examples: [("a2 backup key backup.key", "create a key; keep a copy outside the cluster")])

    private static let backupSchedule = Subcommand(
        "schedule", "Set, show or end the backup schedule of all nodes.", operands: "[STORE|off]", operandsMax: 1,
        flags: [
            CommandFlag("every", value: "TIME", "Interval of full backups. Default: unchanged, at first 6h."),
            CommandFlag("keep", value: "TIME", "How far back a restore can reach. Default: unchanged, at first 7d."),
            CommandFlag("key-file", value: "FILE", "Encrypt with this key. The file stays on this machine."),
            CommandFlag("unencrypted", "Do not encrypt."),
        ] + backupNode,
        description: "The schedule consists of the backup options of a2 serve, which this sets as a2 cluster config "
            + "does. It then waits for the first backup.",
        examples: [("a2 backup schedule s3://bucket/prod --keep 30d --key-file backup.key", "back up continuously")])

    private static let backupRun = Subcommand(
        "run", "Send a full backup to the scheduled store now, and wait for it.", flags: backupNode,
        examples: [("a2 backup run", "take a full backup before maintenance")])

    private static let backupList = Subcommand(
        "list", "Show the backups, and the periods that can be restored.", operands: "STORE", operandsMin: 1,
        operandsMax: 1, examples: [("a2 backup list s3://bucket/prod", "list backups and gaps; this needs no key")])

    private static let backupVerify = Subcommand(
        "verify", "Rehearse a restore: fetch, check and replay its objects.", operands: "STORE", operandsMin: 1,
        operandsMax: 1, flags: backupChoice + [CommandFlag("all", "Also check the objects of all other backups.")],
        examples: [("a2 backup verify s3://bucket/prod --key-file backup.key", "check the latest backup")])

    private static let backupRestore = Subcommand(
        "restore", "Restore a point in time into an empty cluster, or as a snapshot.", operands: "STORE",
        operandsMin: 1, operandsMax: 1,
        flags: backupChoice + [
            CommandFlag(
                "into", value: "NODE", "A node of the running cluster that gets the data. It may have any size."),
            CommandFlag("output", letter: "o", value: "FILE", "Write a snapshot, for a2 cluster init --from."),
            CommandFlag("force", "Continue although the cluster has keys, or writes around the time may be missing."),
        ] + SharedFlags.credentials,
        description: "Everything is fetched, checked and replayed before the first write. Keys, functions, users and "
            + "strong keyspaces are restored, but not the settings and secrets of the cluster. With --into, the default "
            + "user stays as it is, and strong keyspaces get automatic voters.",
        examples: [
            ("a2 backup restore s3://bucket/prod --key-file backup.key --into new:6379", "restore the latest state"),
            ("a2 backup restore /srv/backups --until 14:02Z -o before.a2s", "make a snapshot of an earlier time"),
        ])
}
