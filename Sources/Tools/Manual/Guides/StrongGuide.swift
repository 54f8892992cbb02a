/// The guide to strong keyspaces.

extension Guide {
    static let strong = Guide(
        name: "strong", summary: "use strong keyspaces for locks, job queues and unique names",
        text: #"""
            An ordinary key is a CRDT: every node writes it without waiting, and the writes merge later. A condition
            such as SET NX, WATCH or a test in a script therefore holds only on the node that runs it. A strong keyspace
            is a prefix, or a whole database, whose keys behave as in one Redis that never loses an acknowledged write.
            All commands and types work there, through any node. One node, the owner, runs the commands, and replies
            once a quorum of voters has synced the result to disk.

            # Which data belongs where

            Use CRDT keys for caches, sessions, carts, counters, presence and feeds: data that has to stay writable in
            an isolated region, and for which a merge is the right result. Use a quota for a limit that must hold
            across regions without a round trip.

            Use a strong keyspace when a client acts on a reply that no other client may get: locks, leader election,
            unique names, balances, idempotency keys, and job queues that take jobs with a script or a transaction, as
            Sidekiq, BullMQ and Celery do. A command there costs a round trip to the owner and one to a quorum, and
            fails in a region that has no quorum. One keyspace runs on one core.

            # Create a keyspace

            All members have to be up, and no key may have the prefix yet. For an application without a prefix, give
            DB 1 instead, and let it select that database. The option --strong DB:PREFIX of a2 serve does the same.

                (a cluster of eu, us and ap is running)
                eu$ a2 console A2.KEYSPACE CREATE shop PREFIX shop:
                OK
                us$ a2 console A2.KEYSPACE OF shop:stock
                shop
                ap$ a2 console -c :keyspaces
                1 strong keyspace

            A command, transaction or script may use the keys of one keyspace only, and no CRDT keys with them.
            Otherwise it gets CROSSKEYSPACE. Quotas do not work in a keyspace.

            # A unique name

                eu$ a2 console SET shop:user:ada 17 NX
                OK
                us$ a2 console SETNX shop:user:ada 18
                0

            After UNCERTAIN, read the key: if it holds your value, the name is yours. If it is absent, send the same
            SET again.

            # A lock with a fencing token

            Every string has a version, which is higher than that of every earlier write in the keyspace, also after a
            change of owner. IFVER 0 means that the key is absent, so this takes a lock for 30 seconds and returns its
            version. The second client is told the version of the holder.

                eu$ a2 console A2.SET shop:lock worker-1 IFVER 0 PX 30000 > token
                us$ a2 console A2.SET shop:lock worker-2 IFVER 0 PX 30000
                ...VERMISMATCH ...
                (exit status 1)
                eu$ a2 console A2.DEL shop:lock IFVER $(cat token)
                1

            A holder can stall until its lock has expired, and expiry depends on the owner's clock. So pass the version
            to the resource that the lock protects, and let that reject a lower version than it has already seen.

            A2.GET returns a value with its version, for an update with A2.SET ... IFVER. In MULTI, one failed IFVER
            rolls back the whole transaction. Collections have no version; use WATCH. A2.SCAN lists a range of keys in
            order.

            # A job queue

            As in Redis, a job that BRPOP gave to a worker is gone if the worker or its node dies. Move the job to a
            list of that worker instead, and remove it when it is done. A worker that restarts finishes its list first.

                eu$ a2 console LPUSH shop:jobs send-mail
                us$ a2 console BLMOVE shop:jobs shop:running:us RIGHT LEFT 5
                send-mail
                ap$ a2 console LLEN shop:jobs
                0
                us$ a2 console LREM shop:running:us 1 send-mail
                1

            # Failures

            If the owner fails, another voter takes over within a few seconds. Clients of the other nodes see a pause,
            and each command still runs once. Without a quorum, a command fails after --strong-timeout. NOQUORUM means
            that it had no effect. UNCERTAIN means that a write may or may not take effect, as after a broken
            connection. Give clients a timeout above --strong-timeout.

            After A2.READ LOCAL or A2.READ NEAREST, a connection reads from a voter in its region, or from the nearest
            one. Such reads work without a quorum. They may be stale, but never older than what the connection has seen.

            A voter that lags behind the connection cannot answer it, and an owner that has just lost its quorum answers
            once it has stepped down, after five times --strong-election-timeout.

            A node that has lost only its link to the owner reaches it through another node, after a pause of a few
            seconds. A node whose clock is ahead of its peers' votes, but owns no keyspace.

            If the node that runs CREATE fails meanwhile, the keys get TRYAGAIN until it returns or is expelled.

            # Differences from one Redis

            A change of owner fails the EXEC of every WATCH that began before it, as a write to a watched key does. The
            client's usual retry succeeds. Blocked clients keep their order within each node, but not across nodes.

            Commands run on the owner. Its INFO has their command statistics, error counts and hits, its SLOWLOG lists
            them, and its settings apply, such as --script-time-limit and --stream-node-max-entries. Give all nodes the
            same settings. MONITOR shows a command, and the calls of a script, on the client's node.

            CLIENT TRACKING works through any node. When the owner changes or becomes unreachable, tracking clients are
            told to drop their whole cache. A key that was read by a script, by a blocking command, or under A2.READ
            LOCAL or NEAREST is invalidated right after the reply, so it is not cached.

            Keyspace notifications and the messages of a script are published after the commit, and are lost if the
            owner fails at that moment. Strong keys count toward maxmemory and are never evicted.

            # Voters and owner

            a2 chooses the voters by --region: three in each region if three regions have that many nodes, otherwise
            one in each of three regions, otherwise up to three nodes. It changes them when members join, leave or are
            replaced, but never because one is silent. Three voters survive the loss of one, and three regions of three
            the loss of a region and one more node. Two voters survive no failure. A node with --ephemeral votes only
            if it is the single voter. A2.KEYSPACE VOTERS names the voters instead.

            By default, a write is on disks in two regions before its reply if a2 has chosen voters in three regions.
            With fewer regions it waits for a majority of the voters, which may all be in one region: the loss of that
            region then loses the keyspace. :keyspaces, and commit-scope in A2.KEYSPACE INFO, show which case applies.

            COMMIT GLOBAL demands two regions, and CREATE and VOTERS refuse voters of which one region has a quorum. With
            two regions, name as many voters in each; the keyspace then stops while either is down. If you remove members
            until too few regions remain, the keyspace continues as by default, and the owner logs a warning.

            With COMMIT LOCAL a write waits only for two of three voters in the owner's region. That is as fast as a
            local cluster, but the keyspace stops while that region is down.

            Ownership moves to the region that sends most of the requests. Create one keyspace for each region's data,
            such as eu: and us:, to have a near owner everywhere. This pins the owner, and releases it again:

                eu$ a2 console A2.KEYSPACE OWNER shop 2
                OK
                eu$ a2 console A2.KEYSPACE OWNER shop AUTO
                OK

            # When a quorum is lost for good

            A2.KEYSPACE RECOVER shop FORCE continues from this node's copy, as the single voter, and then adds voters
            again. Writes that this node had not received are lost, so choose the node with the highest commit in
            A2.KEYSPACE INFO, and make sure that the lost nodes stay stopped.

            If the other voters were only cut off, they keep acknowledging writes until they hear of the recovery. Each
            former voter then keeps its copy as strong/ID.superseded in its data directory, and logs a warning. a2
            snapshot diff compares such a folder with a node, and a2 snapshot save --data-dir turns it into a snapshot,
            from which restore --into --as-new-writes --key writes chosen keys back. Its last writes may never have been
            acknowledged. Delete the folder when you are done.

            a2 snapshot save includes strong keys, and undo restores them from the directory of a voter. After a restore into a new data directory the old voters are gone,
            so run RECOVER on the restored node. A damaged keyspace folder needs no action while a quorum is intact:
            the node moves it aside and returns as a new voter. It also notices that synced writes are missing from the
            end of its log, except those of the last second before a power failure. So the disk must honour a sync.
            """#,
        seeAlso: ["a2-commands(7)", "a2-bench(1)", "a2-console(1)", "a2-guide-backup(7)", "a2-undo(7)"])
}
