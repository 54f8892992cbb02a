/// `a2 backup` on the command line.
import A2Options

extension Subcommand {
    public static let backup = Subcommand(
        "backup", "Back a cluster up to a directory or to S3, and restore it.",
        flags: [SharedFlags.json, SharedFlags.quiet],
        verbs: [backupKey, backupSchedule, backupRun, backupList, backupVerify, backupRestore, backupPrune],
        description: "Each node sends a full backup of its files at intervals, and its log every few seconds. STORE is "
            + "s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes have mounted. Below that "
            + "directory, a2 follows no symbolic link. See a2 help backup.",
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.negative, "No complete backup covers the time, or a node could not send its own.")
            ],
            environment: [
                ("AWS_ACCESS_KEY_ID", "With AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN, the login to S3."),
                (
                    "AWS_SHARED_CREDENTIALS_FILE",
                    "Otherwise the file with the login, by default ~/.aws/credentials. It is read for each request, "
                        + "and may also set region and endpoint_url."
                ),
                (
                    "AWS_WEB_IDENTITY_TOKEN_FILE",
                    "Without static keys, and with AWS_ROLE_ARN: the token of a role, as Kubernetes provides it. "
                        + "AWS_ROLE_SESSION_NAME and AWS_ENDPOINT_URL_STS apply."
                ),
                (
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                    "Otherwise this, or AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, selects the role of a container. "
                        + "AWS_CONTAINER_AUTHORIZATION_TOKEN and AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE apply."
                ),
                (
                    "AWS_EC2_METADATA_DISABLED",
                    "Otherwise the value false selects the role of the instance. So does AWS_EC2_METADATA_SERVICE_ENDPOINT, "
                        + "or credential_source = Ec2InstanceMetadata in the file. The keys of a role are renewed every "
                        + "four minutes."
                ),
                ("AWS_PROFILE", "The section of that file. Default: default."),
                ("AWS_REGION", "The region of the bucket. Default: AWS_DEFAULT_REGION, or us-east-1."),
                ("AWS_ENDPOINT_URL", "The address of a store other than Amazon's. AWS_ENDPOINT_URL_S3 overrides it."),
                ("AWS_CA_BUNDLE", "The CA certificates for that address."),
                ("TMPDIR", "Where verify and restore unpack the backups of all nodes, into files without a name."),
                SharedFlags.passwordVariable,
            ], seeAlso: ["a2-guide-backup(7)", "a2-snapshot(1)"], sections: [("The store", storeNotes)]))

    private static let storeNotes = [
        "Each node uses the AWS variables of its own process, and needs permission to list, read, write and delete "
            + "under the prefix. Let the bucket abort incomplete multipart uploads after a day, because a node that "
            + "crashes leaves its upload behind.",
        "Every node sends all that it holds, so the store has as many copies as the cluster. A node also sends a "
            + "full backup at each start, with the log since its previous one. A time can be restored if the backup of "
            + "every member covers it. If a member is dead, or has sent nothing for some shipments, the others must have "
            + "every partition and every strong keyspace between them, and list names that member.",
        "A node never keeps its log for the sake of the store. If it has to drop log that it has not sent, it "
            + "reports the finding backup-incomplete and sends a new full backup. Only the folder of a dropped keyspace waits "
            + "for the next shipment, unless the disk is short of space.",
        "Backups are dated by the majority of the nodes' clocks, and a clock that jumps is ignored for ten minutes. A "
            + "backup expires when it is older than --keep, both by that time and by the running time that later backups "
            + "record. Nodes delete only the backups of their own cluster; prune deletes any.",
        "Each backup names the previous one of its data directory. If a copy of a volume sends beside the original, the "
            + "backups fork, and no later time is offered until one side is deleted or left out. A node that was started "
            + "from a snapshot sends nothing until a2 backup run or schedule, or until it has a peer that sends.",
        "After each full backup, and once a day, a node reads its new objects back and checks them. That does not need "
            + "the key, and does not replace a rehearsal with verify.",
        "With a key, objects are encrypted and authenticated with AES-256-GCM, under keys agreed by X25519. The "
            + "nodes have only the public key, so they cannot read a backup. The store does not contain that key. "
            + "Do not publish it. Nodes with peer-key-file also sign their backups, and a restore refuses a signer that "
            + "the other nodes' backups do not know. Times, sizes and the names of "
            + "nodes are not encrypted. Keep a former key for as long as its backups.",
    ]

    private static let backupNode = SharedFlags.nodes + SharedFlags.address + SharedFlags.credentials

    private static let backupCluster = CommandFlag(
        "cluster-id", value: "ID", "The cluster, if the store has the backups of several.")

    private static let backupWithout = CommandFlag(
        "without", value: "BACKUP", isRepeatable: true, "Ignore this backup, or this side of a fork.")

    private static let backupChoice = [
        CommandFlag("key-file", value: "FILE", isRepeatable: true, "Key of the backups. Repeat it for former keys."),
        CommandFlag(
            "until", value: "TIME",
            "Stop just before this time: 10m (ago), 02:14Z, 2026-03-01T03:14:07+01:00 or Unix milliseconds. Default: "
                + "the latest complete time."),
        backupCluster, backupWithout,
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
        operandsMax: 1, flags: [backupCluster, backupWithout],
        examples: [("a2 backup list s3://bucket/prod", "list backups and gaps; this needs no key")])

    private static let backupVerify = Subcommand(
        "verify", "Rehearse a restore: fetch, check and replay its objects.", operands: "STORE", operandsMin: 1,
        operandsMax: 1,
        flags: backupChoice + [
            CommandFlag("all", "Also check the objects of all other backups."),
            CommandFlag("force", "Accept a signer that the other nodes do not know."),
        ],
        examples: [("a2 backup verify s3://bucket/prod --key-file backup.key", "check the latest backup")])

    private static let backupRestore = Subcommand(
        "restore", "Restore a point in time into an empty cluster, or as a snapshot.", operands: "STORE",
        operandsMin: 1, operandsMax: 1,
        flags: backupChoice + [
            CommandFlag(
                "into", value: "NODE", "A node of the running cluster that gets the data. It may have any size."),
            CommandFlag("output", letter: "o", value: "FILE", "Write a snapshot, for a2 cluster init --from."),
            CommandFlag("force", "Continue although the cluster has keys, or the other nodes do not know a signer."),
        ] + SharedFlags.credentials,
        description: "Everything is fetched, checked and replayed before the first write. Keys, functions, users and "
            + "strong keyspaces are restored, but not the settings and secrets of the cluster. With --into, the default "
            + "user stays as it is, and strong keyspaces get automatic voters. If a backup is damaged, those of other "
            + "nodes take its place. The cluster reports restore-incomplete until the restore has succeeded.",
        examples: [
            ("a2 backup restore s3://bucket/prod --key-file backup.key --into new:6379", "restore the latest state"),
            ("a2 backup restore /srv/backups --until 14:02Z -o before.a2s", "make a snapshot of an earlier time"),
        ])

    private static let backupPrune = Subcommand(
        "prune", "Delete backups from the store.", operands: "STORE", operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag("keep", value: "TIME", "Delete those that no restore to this recent a time needs."),
            CommandFlag("backup", value: "ID", isRepeatable: true, "Delete this backup, or this side of a fork."),
            CommandFlag("all", "Delete all backups of the cluster that --cluster-id names."), backupCluster,
            CommandFlag("dry-run", "Only list what would be deleted."),
            CommandFlag("force", "Delete a backup although the latest time needs it."),
        ] + SharedFlags.asking,
        description:
            "The nodes delete their expired backups by themselves. This is for a full store, a fork, a damaged "
            + "backup or a former cluster. It needs no key.",
        examples: [("a2 backup prune s3://bucket/prod --keep 2d --dry-run", "see what a shorter retention would free")])
}
