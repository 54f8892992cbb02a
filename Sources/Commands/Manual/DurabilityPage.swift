/// a2-durability(7): what a node has on its disk, and how it comes back. `a2 man` prints it, and the repository keeps
/// the output.
import Options

public enum DurabilityPage {
    public static let manualName = "a2-durability.7"

    public static var manual: String {
        var text = Mdoc.head("a2-durability", "7", "what a2 keeps on disk, and how it comes back")
        text += ".Sh DESCRIPTION\n" + Mdoc.paragraphs(description)
        text += ".Sh POLICIES\n" + Mdoc.list(policies)
        text += ".Sh AFTER A FAILURE\n" + Mdoc.list(failures)
        for (title, texts) in sections { text += ".Sh \(title)\n" + Mdoc.paragraphs(texts) }
        text += ".Sh EXAMPLES\n" + Mdoc.examples(examples)
        return text
            + ".Sh SEE ALSO\n.Xr a2-inspect 1 ,\n.Xr a2-snapshot 1 ,\n.Xr a2-replication 7 ,\n.Xr a2-undo 7 ,\n.Xr a2-serve 8\n"
    }

    private static let description = [
        "A node appends every write to a log in its --data-dir, its clients' writes and those of its peers. The log "
            + "consists of checksummed batches in segments. A snapshot holds all data of one moment; the log before the "
            + "oldest kept snapshot is deleted. A node takes a snapshot when the log has grown by snapshot-after-bytes "
            + "and by the size of the last snapshot, and on BGSAVE. Snapshots need no second process.",
        "A node keeps the newest snapshot-keep snapshots. It keeps older ones for snapshot-keep-hours, while its disk is "
            + "less than snapshot-keep-disk-percent full. Only an undo reads those.",
        "Without --data-dir a node uses ./a2-data. With --ephemeral it keeps nothing on disk.",
    ]

    private static let policies: [Mdoc.Item] = [
        (
            "--fsync always",
            "A reply leaves, and peers are sent the write, after the sync that covers it. No acknowledged write is lost."
        ),
        (
            "--fsync everysec",
            "The default. A crash of the machine loses at most the last two seconds: writes wait while the disk is "
                + "further behind. A crash of the process alone loses nothing that the kernel had taken."
        ),
        (
            "--fsync no",
            "Nothing waits for the disk. The node syncs every ten seconds, every two seconds with peers."
        ),
    ]

    private static let failures: [Mdoc.Item] = [
        (
            "The process or the machine crashed",
            "The node reads the newest whole snapshot and the log behind it, on every core. It drops a torn tail that was "
                + "never known to be on disk, and logs how many bytes that was."
        ),
        (
            "The log is damaged",
            "The node refuses to start and names the file, the byte and the command that helps. --repair-from-peers drops "
                + "the log from the damage on and fetches the rest from peers."
        ),
        (
            "The disk is full",
            "The node sees that while a whole segment is still free. It refuses clients' writes with MISCONF before they "
                + "run, and lets peers' frames wait. Both go on when there is room."
        ),
        (
            "The disk fails",
            "A failed write or sync ends the process with a message. It never retries: the kernel may have dropped the data."
        ),
    ]

    private static let sections: [(title: String, texts: [String])] = [
        (
            "SNAPSHOTS BY HAND",
            [
                "a2 snapshot save writes what a running node has to a file, or what a stopped one has in its directory. "
                    + "verify checks every block and computes the digest again. diff compares files, directories and "
                    + "nodes. import-rdb and export-rdb read from and write for Redis, as far as a2 has the types.",
                "restore FILE --data-dir DIR makes a directory to start a node from, under the next generation, so that "
                    + "no stamp is used twice. restore FILE --into URI --as-new-writes writes the keys as a client "
                    + "would. A mistake needs no saved file: a2-undo(7) takes it back from the log.",
            ]
        ),
        (
            "COPIES OF A DATA DIRECTORY",
            [
                "a2 detects a copied data directory. Such a node serves reads, and takes writes once every member has "
                    + "told it what the original wrote since, or has been expelled.",
                "a2 does not detect a whole machine that was set back to an earlier state, nor a directory that was "
                    + "written over in place. Never start a node from one that is older than its last write: it would "
                    + "write under stamps that its peers know already. Start it empty, or from a2 snapshot restore.",
            ]
        ),
    ]

    private static let examples: [(command: String, meaning: String)] = [
        ("a2 serve --data-dir /var/lib/a2 --fsync always", "keep every acknowledged write"),
        ("redis-cli WAITAOF 1 0 0", "wait until everything written before is on this node's disk"),
        ("a2 snapshot save --node 127.0.0.1:6379 -o today.a2s", "save what a running node has"),
        ("a2 snapshot restore today.a2s --data-dir /var/lib/a2", "make a directory to start a node from"),
    ]
}
