/// The guide to clusters whose nodes hold a part of the data each.

extension Guide {
    static let spread = Guide(
        name: "spread", summary: "hold more data than one machine can, and size the cluster",
        text: #"""
            By default every node holds all data. With --copies N, each of the 256 partitions lives on N nodes of every
            region, so memory and write capacity grow with the number of nodes. Any node still answers any client: it
            forwards a command to the home of its key. Redis Cluster clients go there directly.

            As in Redis Cluster, the keys of a transaction, of a script and of most commands with several keys must
            then share a hash slot: give them a common {tag}. MGET, MSET, DEL, UNLINK, EXISTS and TOUCH work across
            slots, but not atomically. Quotas need the tag {a2}. A script without KEYS cannot use keys, and KEYS, SCAN,
            DBSIZE, FLUSHALL and WAIT cannot run in a transaction or a script. Redis replicas and CLIENT TRACKING
            BCAST are refused. MONITOR and SLOWLOG show a command at its home, and notify-keyspace-events has to be set
            on every node.

            # Set it up

            Set copies on every node. Nodes that join copy it from the one that invites them.

                eu$ a2 cluster init --region eu --address 10.0.1.5 --copies 2 --zone a
                eu$ a2 cluster add eu2 --zone b
                eu2$ a2 cluster join 10.0.1.5:6379 TOKEN
                eu$ a2 cluster status --wait 30s
                Cluster 'a2' is healthy.
                eu$ a2 console :placement
                eu: every partition has 2 copies

            Add more nodes in the same way. Partitions move by themselves, ten seconds after the last change and
            without stopping writes. a2 cluster remove moves them away from a node before it leaves. A running cluster
            becomes spread with CONFIG SET copies on each node, and CONFIG REWRITE. The first node that sets it, or
            joins with it, already spreads its whole region; the others log a warning. Of several numbers the highest
            counts, and copies all on every node brings the full copies back.

            During a2 migrate, the node that follows the source holds all keys, and serves its region's reads. It
            drops the extra partitions after the switch. Data that does not fit into one node is copied with
            a2 snapshot import-rdb --into, while the source's clients are stopped.

            # Size it

            Memory: a node holds the data times copies, divided by the number of nodes in its region. 60 GB with 3
            copies on 9 nodes are 20 GB each. A node accepts new partitions only below 80% of its maxmemory, and has to
            take over a share of a lost node's. So plan for one node less, or one zone less, and 70% of maxmemory:
            here 20 GB times 9/8, divided by 0.7, or 32 GB. Give a larger machine a higher --weight.

            Copies: with 2, a lost node costs only the writes that it had not sent. Choose 3 for quorum writes that
            continue while a node is down. With 1, a node's keys are unavailable while it is down, and are lost with
            its disk. Each region has its own full set, so more regions add no capacity.

            Zones: copies go to different zones as far as there are any. Use at least as many zones as copies, and the
            same total weight in each; a2 inspect doctor warns otherwise.

            Limits: the copies are even up to 100 nodes in a region, and the homes up to 60. A cluster has at most 255
            nodes. One partition must fit into a node's memory twice, and all its commands run on one node: a huge or
            hot {tag} does not spread.

            # When a node is down

            The other holders of its partitions take over: at once if its connections end, and after three seconds
            if it is silent. A write that was on its way gets UNCERTAIN and is never repeated. A SCAN may repeat the
            keys of one partition. After --replace-after, 15 minutes by default, other nodes make new copies. Until
            the node returns or is removed, no node discards merge metadata or drops a partition, so memory grows.
            The alert A2CopiesMissing, a2 cluster status and :placement report missing copies. A2.PLACEMENT shows one
            partition's holders, and what its move waits for.

            A node that returns forwards its clients to the other holders until it has caught up. After a restart,
            A2.READY fails for that time, so wait for it before you stop the next node.

            An empty node that starts with a member's id replaces that member. If the member may have the only copy of
            a partition, as with --copies 1, the cluster refuses the new node, because the real data directory may only
            not be mounted. A2.EXPEL ID FORCE gives up those keys and lets it join. With --ephemeral it joins at once.

            # Read and write with a quorum

            Replication is asynchronous. With --consistency quorum, or A2.CONSISTENCY QUORUM on one connection, a
            write is answered only when a majority of the region's copies has it, and every command first fetches
            what its node lacks from enough of them. This also works without --copies.

                eu$ a2 console CONFIG SET consistency quorum
                OK
                eu$ a2 console GET greeting

            A quorum read sees every quorum write that finished before it in the same region. That survives crashes
            only with --fsync always, and does not hold while the number of copies changes. It is not linearizable:
            two concurrent SET NX can both succeed, so locks need a2 help strong.

            A read costs one more round trip in the region, and a write two; up to 32 pipelined commands share them.
            NOQUORUM means that the command did not run, and UNCERTAIN that a write ran but may be lost. Both come
            after --strong-timeout at the latest.

            # Back it up

            A node's files have only its own partitions. --cluster reads each partition from a node that holds it,
            and fails if one is out of reach. The result is an ordinary snapshot, which restores into a cluster of any
            size; see a2 help backup.

                eu$ a2 snapshot save --cluster -o today.a2s
                eu$ a2 snapshot diff today.a2s default --cluster

            The tools refuse to take a part for all data, unless you add --partial. An undo reads one node's
            directory and names the partitions that it lacks: repeat it with the directories of the other nodes.
            """#,
        seeAlso: ["a2-cluster(1)", "a2-guide-backup(7)", "a2-guide-strong(7)", "a2-replication(7)"])
}
