/// The guide to moving from Redis, and back.

extension Guide {
    static let moving = Guide(
        name: "moving-from-redis", summary: "move from Redis or Valkey without downtime, and back",
        text: #"""
            One a2 node copies the old server and then follows it as a replica, for its whole cluster. Clients keep
            using the old server until the switch, which pauses their writes for a moment. The source may be Redis up
            to 8.8, Valkey up to 9.1, or any node of a Redis Cluster.

            # Check

            This lists the commands, types and settings of the source that a2 lacks, and writes nothing.

                (a cluster of eu and us is running)
                (a Redis server is running as old:6379)
                eu$ a2 console -u redis://old:6379 MSET greeting hello visits 41
                eu$ a2 snapshot import-rdb redis://old:6379 --check
                every a2 node needs about ...
                a2 has every command and type that was seen

            ACL users and cached scripts do not travel: create the users before the switch. Functions do. A cluster
            with a strong keyspace cannot follow Redis, so create the keyspace after the switch.

            # Copy, follow and verify

                eu$ a2 migrate redis://old:6379 --into default --no-input
                2 keys were copied, and the cluster follows every write
                no difference in 2 keys
                not switched: the cluster keeps following...
                eu$ a2 console -u redis://old:6379 INCR visits
                us$ a2 console GET visits
                42

            All nodes now serve reads and answer writes with READONLY. They hide expired keys, but only the source
            removes or evicts keys. The copy waits until every member is reachable, and needs disk space for the dump.
            After a broken link or a restart, the node continues where it was, or copies everything again.

            Give the source's password in the URI. Until the switch, the node keeps it in the file source-login of its
            data directory. For a rediss:// source with another CA than the cluster's, set the node's
            tls-replication-ca-cert-file. REPLICAOF HOST PORT and a2 snapshot import-rdb --follow start the same copy
            without the check. You may copy from a replica, but name its primary for the switch.

            The node announces port 0 to the source, so a Sentinel lists it as a dead replica and leaves it alone.

            If a hosted service refuses PSYNC, set its notify-keyspace-events to AE. The node then copies each key
            again when it changes, which is slow for large keys that change often.

            A cluster that has a strong keyspace cannot follow: add it after the switch. With --copies, the node that
            follows holds all keys until the switch. If they do not fit on one node, stop the writers and copy them
            once with a2 snapshot import-rdb. A REPLICAOF without FORCE that finds keys on other nodes is withdrawn,
            with a warning in the log.

            # When the follower stops

            It stops at a key or command that a2 cannot take, at maxmemory, when a slot moves between shards, and when
            the source returns without any keys. The data stays, and a2 cluster status names the
            cause. Remove it, then copy again with --force. If the following node is lost, expel it and use --force
            with another node.

            # Switch

                eu$ a2 migrate redis://old:6379 --into default --yes
                switched: writes were paused for ...
                us$ a2 console INCR visits

            The switch needs all members, and starts again if the cluster is too far behind to keep the pause under a
            second. The old server now rejects writes with NOREPLICAS, until it restarts. Point the clients at a2.

            # The way back

            Let the old server follow a2 for some days. This replaces its data. Its masteruser needs PSYNC, REPLCONF,
            PING and all keys, and for a node with TLS it needs tls-replication and the cluster's ca.crt.

                (the old server has the password and certificate of the cluster)
                eu$ a2 console -u redis://old:6379 REPLICAOF 10.0.1.5 6379
                us$ a2 console SET farewell goodbye
                eu$ a2 snapshot diff default redis://old:6379
                a2: no difference in 3 keys

            The replica gets the writes of all regions as values, key by key, so it may show part of a transaction.
            It loads a new dump after a broken link or a flush. A large list or stream that changes in the middle is
            sent whole. Before Redis 7.4 and Valkey 9, a replica logs an error for each TTL of a hash field.

            A strong key is always sent whole, after its commit. The replica loads a new dump when a keyspace is
            created or dropped or changes its owner, and gets nothing while a keyspace has no quorum.

            To go back, stop the writers and wait until a2 snapshot diff finds no difference. Then run REPLICAOF NO ONE
            and CONFIG SET min-replicas-to-write 0 on the old server. For a file, use redis-cli --rdb.
            """#,
        seeAlso: ["a2-migrate(1)", "a2-snapshot(1)", "a2-replication(7)"])
}
