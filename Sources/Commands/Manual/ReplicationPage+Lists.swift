/// What is looked up in a2-replication(7): conflicts, numbers, log lines, differences from Redis.
///
/// To say something of a log line: a row in `troubles`, quoting the line with "…" for what varies.
import Options

extension ReplicationPage {
    static let conflictIntroduction = [
        "Two writes are concurrent when neither node had seen the other's. What then happens by type is here, and by "
            + "command in a2-commands(7). Conditions (NX, XX, the GT of EXPIRE, WATCH, a MULTI's reads) hold on the node that ran "
            + "them."
    ]

    static let conflicts: [Mdoc.Item] = [
        ("SET and SET", "The later one wins, of two at the very same time that of the lower node id."),
        (
            "INCR and INCR",
            "Increments of all nodes add up, those of INCRBYFLOAT too. A sum that leaves 64 bits by merging reads as "
                + "the largest or smallest integer."
        ),
        (
            "SET and INCR",
            "The increment is added to the value that was set, if that is a number: SET 50 and INCR give 51."
        ),
        (
            "APPEND, SETRANGE, SETBIT",
            "Changes of the same value all stay: appended pieces in the order of their time, of bytes and bits that "
                + "both changed the later. An INCR and an APPEND take effect one after the other: 1 becomes 2a. A "
                + "concurrent SET of the value they were made on replaces them."
        ),
        (
            "APPEND, SETRANGE, SETBIT while a member is away",
            "These commands, BITFIELD and PFADD take as long as in a healthy cluster. From ten seconds after the member "
                + "left, each node packs its changes of a key into one, so that memory follows the size of the value. "
                + "APPENDs are packed only where no other change stands between them. A change by the absent member takes "
                + "effect before or after a packed one, never in between. If that member has received a part of the "
                + "packed changes by another route and deletes the key or lets it expire, all of them stay."
        ),
        (
            "DEL and a write",
            "DEL, GETDEL, FLUSHDB, FLUSHALL, RENAME's source and eviction remove what their node had seen. A write "
                + "it had not seen stays, of a counter just the increments it had not seen."
        ),
        (
            "Sets and hashes",
            "Each member and each field is on its own: one that is added while another node removes it stays, and "
                + "HINCRBY adds up as INCR does. DEL removes the members and fields that its node had seen."
        ),
        (
            "Sorted sets",
            "Of concurrent scores the latest decides. If ZADD GT wrote it, the highest of them wins; if ZADD LT, the lowest; "
                + "otherwise the latest itself. ZINCRBY adds up. Increments have 17 decimals: a node with peers rounds "
                + "a sum below 0.1 to them, so its last digits may differ from those of Redis."
        ),
        (
            "Lists",
            "Elements that two nodes push all stay, in the order of their time. Two nodes may pop the same element. Of two "
                + "LSETs of an element the later wins, and a pop or any other removal of the element wins over both. An "
                + "element that is inserted between the two latest insertions takes up to ten bytes more than they do."
        ),
        (
            "Two types",
            "A key that two nodes write as different types at the same time shows the type with the latest write; a quota "
                + "always shows. The next write to the key removes the other type. When the type that shows expires, "
                + "the whole key is gone."
        ),
        (
            "EXPIRE and EXPIRE",
            "The longest TTL wins, and PERSIST wins over all. The TTL of a SET belongs to its value, and is lost if "
                + "another SET wins. Each node expires a key by its own clock, without a message."
        ),
        (
            "DEL and a write under a TTL",
            "The write survives the DEL and keeps the TTL that its node saw. A rate limiter or a session therefore "
                + "still expires. A write that saw no TTL gets none if a concurrent DEL removes the EXPIRE."
        ),
        (
            "EXPIRE and a new key",
            "An EXPIRE applies to the key that its node saw. It does not apply to a key that another node has created "
                + "meanwhile by SET, RENAME, a STORE command, or a write after DEL. If two nodes create a key "
                + "concurrently and one sets a TTL, the merged key has that TTL. If the new key is deleted as well, an "
                + "older EXPIRE of a third node can apply to the writes that survive that deletion."
        ),
        (
            "Expiry and a new key",
            "Elements and increments that had expired before another node created the key again stay expired. Writes "
                + "that had not expired by the TTL which their own node saw become part of the new key, and take its "
                + "TTL or lack of one. That includes a write beside an EXPIRE that shortened the TTL. A write "
                + "made after a deadline, by a node that had not received that EXPIRE, survives it."
        ),
        (
            "MULTI",
            "Whole for every client on the node that ran it. A peer takes in the part of each partition whole; keys "
                + "with the same {tag} stand in one partition. One exception: a peer that repairs a large partition from "
                + "state can show a part of a MULTI that ran during the repair, until its frame has come."
        ),
        (
            "maxmemory",
            "Each node's own for its clients' writes. What peers write is always taken in. An eviction is a DEL: the node "
                + "with the smallest maxmemory decides what all keep, and says so in its log and in a2_eviction_warning. "
                + "Give all nodes the same limit and policy."
        ),
        (
            "Large requests",
            "One request may always take 16 MB. Beyond that, its values may take what is free under maxmemory, or half of "
                + "maxmemory where keys are evicted, and the replies of all clients together as much as maxmemory again. Without "
                + "maxmemory, a request may take 1 GB more than the data, and at most a quarter of the memory that the machine "
                + "or container has left. A command, transaction or script that needs more fails with OOM and writes nothing. "
                + "A client whose reply passes this bound or its hard client-output-buffer-limit is disconnected; its writes stay."
        ),
    ]

    static let monitoring: [Mdoc.Item] = [
        (
            "A2.PEERS",
            "One map for each other node. client-address is where clients reach it: its client port on the host its "
                + "peers use. membership is joining, member, left or expelled; health is alive, "
                + "unreachable from here (others hear it), suspect or dead, and decides nothing; outgoing and "
                + "incoming are the two links: up, connecting, syncing while something is missing, down; reason "
                + "says why this node has no link to the other. lag-ms is how old what comes from the node is, null while "
                + "that is unknown, pending-bytes what it has not acknowledged, partitions-missing how many states are "
                + "still to come."
        ),
        (
            "INFO a2",
            "The numbers to watch: a2_peers_up below a2_peers, a2_lag_max_ms (-1 while no peer's lag is known), "
                + "a2_stable_ms and a2_slowest_replica, "
                + "a2_silent_pending_bytes near a2_window_capacity_bytes (past it the node is served from the log, or repairs from "
                + "states), a2_log_peers, the peers that are served from the log now, with a2_log_frames_served and "
                + "a2_log_bytes_served of all such so far, "
                + "a2_keys_diverged and a2_forks above zero, a2_links_refused growing, a2_write_gate not empty: why "
                + "this node takes no writes; a2_eviction_warning not empty: it evicts what others have room for."
        ),
        (
            "INFO replication, ROLE",
            "Every node is a master, and its linked peers are shown as Redis shows replicas. INFO crdt has the names "
                + "that Redis Enterprise has for some of this."
        ),
        (
            "A2.SYNC",
            "Compares with all peers now, or with one. A2.DIGEST returns a fingerprint of all data: equal on nodes "
                + "that have seen the same writes."
        ),
    ]

    static let troubles: [Mdoc.Item] = [
        (
            "cannot reach the peer at …",
            "It does not run, listens elsewhere (--peer-port, --bind, --advertise) or a firewall stands between. It "
                + "is dialled again, at most five seconds apart."
        ),
        (
            "refused a peer: …; a peer refuses this node: …",
            "A node that dialled was turned away, seen from either side. What follows is the reason, one of the next."
        ),
        (
            "… belongs to cluster '…', … to '…'",
            "The address is right and the cluster is not: give both the same --cluster, or take the address out of "
                + "--peer."
        ),
        (
            "the two nodes have different peer secrets, …; … has no peer secret, and …",
            "The first lines of the nodes' --peer-secret-file differ, or one has none, or their --cluster differs. After "
                + "changing the file restart the node."
        ),
        (
            "… was dialled and … has answered",
            "A node with a secret answers only to its own address: the one it listens at, or its --advertise. Either a "
                + "translation of addresses stands between, and the node lacks --advertise; or its former address belongs "
                + "to a stranger now, who passes links on to another node."
        ),
        (
            "… has the node id of …, which is connected",
            "Two nodes with one --node-id or --name. The second is kept out: give it another, or stop the "
                + "first if it was to be replaced."
        ),
        (
            "… says that this node …, and no other member is in reach",
            "The node takes no writes until another member answers, or the one named refuses it no more. Where the "
                + "node was meant to go, start it empty and it joins anew."
        ),
        (
            "this node ends before … has acknowledged all its writes: …",
            "That member was away, or too slow. A node with a data directory sends the rest after its next start. With "
                + "--ephemeral, writes that no peer has are lost."
        ),
        (
            "… runs on a copy of the data directory of …",
            "A directory was copied to make a new node. A new node starts empty, with a number of its own."
        ),
        (
            "the data directory of this node is a copy, or was restored: …",
            "It lies elsewhere than it was written, so its original may have written on. Reads are served; writes are "
                + "taken once every member has said what it knows of this node. Bring back, or expel, those named."
        ),
        (
            "… speaks peer protocol …: upgrade the older one",
            "Their releases are too far apart. Nodes of neighbouring releases link."
        ),
        (
            "what came is not a2's peer protocol",
            "Something else dials the peer port, or --peer names a client port."
        ),
        (
            "… was expelled from the cluster; … has left the cluster",
            "Its data is not taken any more, and it fails /ready. Stop it, or start it empty and it joins anew."
        ),
        (
            "not all peers have answered: node … goes on as …",
            "The node started while peers were away that may know writes of its own. Nothing is to be done."
        ),
        (
            "this node answers LOADING: …",
            "It waits for a cluster, for a node id or for data. The line names the peers and the remedies, and so does "
                + "a2_waiting_for in INFO."
        ),
        (
            "… belongs to cluster …, and this node to cluster …",
            "Two clusters were founded, and both count the meeting in a2_cluster_conflicts. Keep one, copy the keys of the "
                + "other with a2 snapshot save and a2 snapshot restore --into, and start its nodes empty. A node without "
                + "other members takes no writes while the other cluster lists it."
        ),
        (
            "… have one cluster id and no member in common",
            "One backup was restored twice. Keep one group; start the nodes of the other empty."
        ),
        (
            "all generations of node … are used up",
            "It lost its past again and again while a member was away, and none of its names is free yet. Bring back, or "
                + "expel, the member that is away; or start the node with another --node-id."
        ),
        (
            "… is behind the backlog: what it lacks is read from the log",
            "More than window-bytes was written while it was away or slow. Nothing is to be done: a line says when it is "
                + "back in the backlog, and how much came from the log."
        ),
        (
            "… cannot be served from the log: …",
            "The log does not reach back that far, because a snapshot has let its beginning go (snapshot-keep, "
                + "snapshot-after-bytes), or is longer since then than all data: states are cheaper."
        ),
        (
            "… fell out of the backlog and repairs from state",
            "More than window-bytes was written while it was away or slow, and the log could not help. If it happens in normal running, raise "
                + "window-bytes or peer-buffer-bytes, or look at the network."
        ),
        (
            "… has said nothing for … ms: dropping the link",
            "The machine or the network is gone or stalled. The link is dialled again."
        ),
        (
            "… keys of partition … differ from … although both have applied the same writes",
            "A defect, of a2 or of memory. The keys named are repaired, the later write stays on both sides. Please "
                + "report it."
        ),
        (
            "… overlaps what is here …: two nodes write under one name, or one lost its past",
            "A fork: the link is closed so that nothing is mixed up. Restart the node named empty, so that it takes "
                + "its data from the others."
        ),
        (
            "this node's clock is … ahead of …; this node's clock has jumped forward by …",
            "It takes no writes until the clock is right. Where the clock was wrong before and is right now, restart "
                + "the node."
        ),
    ]

    static let differences: [Mdoc.Item] = [
        (
            "REPLICAOF",
            "There is none: nodes are joined with --peer. No node is read-only, and as none is promoted there is no "
                + "failover."
        ),
        (
            "Order",
            "Redis' replicas see one order of all writes. Here each node's writes to a partition arrive in order; "
                + "writes of different nodes, or to different partitions, may be seen in different orders."
        ),
        (
            "Conditions",
            "SETNX, WATCH and locks made with them hold on one node. Two regions can both succeed."
        ),
        (
            "WAIT",
            "Counts peers that have applied the connection's writes; WAITAOF those that have them on disk. Neither "
                + "undoes anything when too few have."
        ),
        (
            "Expiry and eviction",
            "Redis' replicas wait for the master's DEL. Here expiry needs a message only while a member is away "
                + "or at maxmemory. Every node evicts by its own maxmemory, which removes the key everywhere."
        ),
        (
            "Full synchronization",
            "Taking in a peer's state merges it into what is there. It never replaces newer data, needs no fork and "
                + "no file, and clients are served meanwhile."
        ),
        (
            "Offsets",
            "master_repl_offset counts this node's own writes. Offsets of two nodes have nothing to do with each "
                + "other."
        ),
    ]
}
