/// a2-replication(7): how nodes keep each other's data, for operators. `a2 man` prints it, and the repository keeps the
/// output.
///
/// What is looked up in it stands in `ReplicationPage+Lists`.
import Options

public enum ReplicationPage {
    public static let manualName = "a2-replication.7"

    public static var manual: String {
        var text = Mdoc.head("a2-replication", "7", "how nodes of a2 keep the same data")
        text += ".Sh DESCRIPTION\n" + Mdoc.paragraphs(description)
        text += ".Sh CONCEPTS\n" + Mdoc.list(concepts)
        text += ".Sh OPERATION\n"
        for (title, texts) in operation { text += ".Ss \(title)\n" + Mdoc.paragraphs(texts) }
        text += ".Sh CONFLICTS\n" + Mdoc.paragraphs(conflictIntroduction) + Mdoc.list(conflicts)
        text += ApplicationNotes.manual + QuotaNotes.manual + SecurityNotes.manual
        text += ".Sh MONITORING\n" + Mdoc.list(monitoring)
        text += ".Sh DIFFERENCES FROM REDIS\n" + Mdoc.list(differences)
        text += ".Sh EXAMPLES\n" + Mdoc.paragraphs(["Three nodes on one machine:"])
        for line in threeNodes { text += ".Dl \(Mdoc.argument(line))\n" }
        text +=
            ".Sh DIAGNOSTICS\n" + Mdoc.paragraphs(["Lines of the log; three dots are a name or a number."])
            + Mdoc.list(troubles)
        return text + ".Sh SEE ALSO\n.Xr a2 1 ,\n.Xr a2.toml 5 ,\n.Xr a2-commands 7 ,\n.Xr a2-serve 8\n"
    }

    private static let threeNodes =
        ["export A2_PEER=127.0.0.1:17001,127.0.0.1:17002,127.0.0.1:17003"]
        + (1...3).map { "a2 serve --ephemeral --port 700\($0) --peer-port 1700\($0) &" }

    private static let description = [
        "Every node of a cluster takes every write, answers its clients by itself and tells the others afterwards. "
            + "No node waits for another, there is no leader and nothing to fail over. Each value merges by rules "
            + "that do not depend on the order in which writes arrive: nodes that have seen the same writes show the "
            + "same data.",
        "A client keeps to one node, usually that of its own region, and sees there every write of its own from its "
            + "reply on. What others wrote elsewhere it sees a little later: as a rule one trip over the network.",
    ]

    private static let concepts: [Mdoc.Item] = [
        (
            "node",
            "One process of a2 serve, with a node id: a number from 1 to 255 that no other node of the "
                + "cluster has. A node has all data."
        ),
        (
            "replica",
            "A node as the author of writes: its number and a generation, which is 0 and not shown at first. A node "
                + "that has lost what it wrote, and cannot learn all of it from its peers, goes on as its next "
                + "generation, so that no write is ever named like another: node 2 is replica 2, then 2.1. There are "
                + "four; one that was given up is free again once every member has all that was written under it, "
                + "and all of that has settled."
        ),
        (
            "member",
            "A replica that counts: what is not known to be on every member is kept in a form that can still be "
                + "merged. Members are made by joining and unmade by A2.LEAVE and A2.EXPEL; by silence "
                + "only where stability-timeout says so."
        ),
        (
            "peer",
            "Another node, as a node sees it. Two are linked when each has a connection to the other's peer port."
        ),
        (
            "frame",
            "What one command, or the commands of one MULTI in one partition, changed. Frames of a node leave in the "
                + "order they were written and are kept in its backlog, a memory of window-bytes, until newer ones "
                + "need the room. Frames above 1 MB are kept beside the backlog until the peers have acknowledged them, "
                + "up to another window-bytes or four times the largest of them."
        ),
        (
            "fence",
            "A node's promise, given with each heartbeat (ten a second under load, else two), that it writes nothing "
                + "any more at or before a point in time. A peer that has everything a node sent before a fence has "
                + "everything that node wrote up to there."
        ),
        (
            "cut",
            "The latest moment up to which every member has everything of every member. Older data costs what it "
                + "costs in Redis; newer data carries what merging needs. INFO has the age of the cut as "
                + "a2_stable_ms: a second or two while all is well, growing while a member is away."
        ),
        (
            "repair ladder",
            "How a node gets what it missed, from the cheapest way to the dearest. A link that broke resumes where "
                + "the peer's acknowledgement stands in the backlog. Where the backlog has moved on, a node with a "
                + "--data-dir reads what the peer lacks from its log, as long as that reaches back and the range is not "
                + "longer than all data (64 MB are always read), and goes on from the backlog once the peer has caught "
                + "up; this works over restarts of both, but for a node that has lost some of its past in a crash. "
                + "Else the versions of "
                + "all 256 partitions are compared, and of those that lead only keys changed since are sent, with "
                + "hashes of names so that deletions show. Partitions arrive one by one, so until the last has arrived a "
                + "renamed key may show under both names or neither. Where versions are equal, every repair-interval seconds "
                + "and at A2.SYNC, fingerprints of the data are compared, down to single keys. Only partitions that have "
                + "changed are fingerprinted again. The periodic comparison uses about 1% of a core, so with millions of keys "
                + "it takes minutes; A2.SYNC runs at full speed. Neither delays replication."
        ),
    ]

    private static let operation: [(title: String, texts: [String])] = [
        (
            "Starting a cluster",
            [
                "Give every node the same --cluster, and all initial nodes as --peer; a node ignores its own address. The "
                    + "address of a peer is that of its peer port, 16379 by default. A node tells the others where to reach "
                    + "it with --advertise, which is needed where it listens on another address than it is reached at.",
                "A new node with --peer waits: it answers LOADING, fails /ready, and logs every ten seconds what it waits "
                    + "for. If a member answers, it joins and serves once it has that member's data. If all its peers, "
                    + "their peers and all nodes that dial it are waiting too, one of them founds the cluster. No timeout "
                    + "ends the wait. To start without a missing node, run a2 cluster init (A2.INIT) on one node.",
                "A node with --ephemeral is new at every start. So a cluster without disks that restarts while one of its "
                    + "nodes is unreachable waits for that node, or for A2.INIT.",
                "A new node without --peer founds a cluster of one at once, and empty nodes can join it later. If it ever "
                    + "restarts empty it founds another, so give it --peer once it has peers.",
                "A cluster has a random id, a2_cluster_id in INFO. Nodes with different ids never link, and their data never "
                    + "merges. Only a cluster of one that has never had a key, user or function gives way and joins the other. "
                    + "A restored snapshot keeps its id; with --as-new-writes it begins a new cluster.",
                "--node-id is optional. Without it a joiner gets a free id, which needs the promise of every member. Its "
                    + "--name, by default its advertised address, gets the same id back after a lost disk, also while members "
                    + "are away. Where addresses change, give each node a --name.",
                "A single node opens no peer port. One option makes it the first of a cluster: --peer-secret-file, or "
                    + "on one machine --peer-port. A node whose clients need a password links with no other unless "
                    + "there is a --peer-secret-file too, because a linked node reads and changes everything.",
                "Links between machines are refused unless all nodes have the same --peer-secret-file: see SECURITY.",
            ]
        ),
        (
            "Starting, and starting again",
            [
                "A node with peers serves reads at once and takes writes when its peers have told it what it wrote "
                    + "in a former life, and it has that; until then writes are answered with LOADING. After five "
                    + "seconds without some of them it goes on as its next generation if it had a past, and as it is "
                    + "if none of the peers that answered knew it. A node that was stopped in order, or killed under "
                    + "--fsync always, has all it ever told its peers: it keeps its name, and takes writes within half "
                    + "a second, also while peers are away.",
                "A node that starts with nothing fills itself from a member, and answers LOADING until it has the data. If "
                    + "every copy of the data is lost meanwhile, it drops the part that it has and waits like a new node.",
                "A node that has lost its disk knows its past only from its peers. If the members that know of its last "
                    + "generation are all out of reach, it may take that generation again. They refuse it later, and it then "
                    + "fails /ready and takes no writes. Start it empty again, and also every node that took its writes meanwhile.",
                "A node restored from a snapshot keeps the stamps in it, and brings nothing back that the cluster has changed "
                    + "or removed since.",
                "On SIGTERM a node waits until every linked peer has acknowledged its writes, for ten seconds at most. "
                    + "The log names each member that has not. The node stays a member.",
            ]
        ),
        (
            "When a node is lost",
            [
                "The others go on. Its clients can go to any other node. What it had sent to one of them but not to "
                    + "all is passed on by the peers that have it; what it had sent to no peer is gone with it, unless it "
                    + "comes back with it. WAIT tells a client how many peers have its writes.",
                "While it is a member the cut stands still, and data takes more memory, as described below. INFO a2 has "
                    + "one a2_silent line for it, with what waits for it in bytes. A node that is to come back "
                    + "should be let come back. One that is not is expelled: A2.EXPEL with its number, on any node. "
                    + "The others first give each other what they have of it. Where another member is away too and "
                    + "cannot agree, A2.EXPEL with FORCE does not wait; what only that member had of the lost node "
                    + "may then be dropped. With stability-timeout, silent members are expelled without being asked "
                    + "for.",
                "An expelled node that turns up again is refused and takes no writes; started empty, it joins anew. A "
                    + "node that a single member refuses writes on while another one counts on it.",
            ]
        ),
        (
            "While a member is away",
            [
                "Memory holds the live data, the data from the moment when the member left, and the keys that expired in the "
                    + "last 10 to 20 seconds. It does not grow with the number of writes. Counters keep their larger, mergeable "
                    + "form until the member is back. The alerts of a2-generate(1) report a cut that has stood still for three minutes.",
                "A key or hash field is young if all of its writes came more than 10 seconds after the last sign of life of "
                    + "every absent member, so that none of them has seen it. Its last writer deletes a young key on all nodes "
                    + "10 seconds after it has expired; any other node does so after 20 seconds. Older expired keys stay in memory, "
                    + "unseen by clients, because the absent member may have extended them.",
                "At maxmemory a node first deletes expired keys, under every policy and without waiting: young ones, then the "
                    + "others. It evicts a live key or refuses a write only when a short search finds too few of them.",
                "A deleted, evicted or expired counter leaves nothing behind once each node that had incremented it has seen "
                    + "the removal. The same holds for HINCRBY and ZINCRBY. A counter that the absent member was incrementing keeps "
                    + "its name and about 100 bytes, so that the removed amount does not count again.",
                "Two guarantees are given up. A concurrent EXPIRE or PERSIST does not bring back an expired key that was deleted at "
                    + "maxmemory, nor a young key that the absent member received over a link that worked in one direction only. "
                    + "And the DEL or eviction of a young HyperLogLog removes only what its node had seen, so the elements of a "
                    + "concurrent PFADD stay.",
            ]
        ),
        (
            "When the network is cut",
            [
                "Both sides go on, reads and writes. When they meet again each takes in what it missed, and the "
                    + "rules below decide where both changed one key. Nothing has to be done. Do not expel nodes "
                    + "that serve clients on the other side: what they wrote since is lost to the cluster. "
                    + "The members also refuse a new node that only an expelled node has let in: stop the expelled node, "
                    + "then start the new one empty."
            ]
        ),
        (
            "Taking a node out",
            [
                "A2.LEAVE, sent to the node itself, ends its membership for good: it takes no more writes, the "
                    + "others take what they do not have yet, and wait for it no more. When A2.PEERS of another node "
                    + "says left, stop it. If it is started again, it drops its old data once a member answers, and joins anew."
            ]
        ),
        (
            "Clocks",
            [
                "Which of two concurrent writes is later is decided by the clocks of the machines, so keep them "
                    + "right (NTP). A write made after seeing another is always the later one, whatever the clocks "
                    + "say. A key ends on each node when the clock of that node says so. Where clocks are apart, two "
                    + "nodes that count in a key at once during as much of its last time to live may lose increments.",
                "Nothing that a peer says of times more than a minute ahead of a node's clock is followed: "
                    + "writes are held until their time has come, fences and cuts are ignored, and the log names the "
                    + "peer. A node whose own clock, or the latest stamp it has used, leads most of its peers by more "
                    + "than that takes no writes and says so.",
                "A node that refuses writes because of its stamps, although its clock is right, is started again with an "
                    + "empty data directory: it fills itself from its peers. Writes that they held are lost with the "
                    + "directory; a2 snapshot save keeps them, and a2 snapshot restore with --into and --as-new-writes "
                    + "brings them back.",
                "Where the clocks of all nodes were ahead and have been set back, the whole cluster goes on with stamps "
                    + "ahead of its clocks, and each node says so at its start. Its data is as good as any, but nodes "
                    + "that come new do not link until that time has come. To give it stamps of now: save one node "
                    + "with a2 snapshot save; stop all nodes; make the data directory of that node anew with a2 "
                    + "snapshot restore, --data-dir, --force and --as-new-writes; start it, and all others with empty "
                    + "directories. Every key then counts as written at that moment by that node, and the old stamps "
                    + "are in no directory and no memory any more. A node that was forgotten and still runs does not "
                    + "link with the new ones.",
            ]
        ),
    ]
}
