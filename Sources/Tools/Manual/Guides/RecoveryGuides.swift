/// The guides to backups, lost nodes, network partitions and mistakes.

extension Guide {
    static let backup = Guide(
        name: "backup", summary: "back up a cluster, and restore it",
        text: #"""
            Every node holds all data, so a snapshot of one node is a backup of the cluster. It includes users,
            functions and strong keyspaces, but not the files in /etc/a2. The node keeps serving while it is saved.
            If the nodes set --copies, each holds only a part: add --cluster to save, and see a2 help spread.

            # Back up

                (a cluster of eu and us is running)
                eu$ a2 console MSET greeting hello farewell goodbye
                OK
                eu$ a2 snapshot save -o today.a2s
                eu$ a2 snapshot verify today.a2s

            Copy the file to another place. It is not encrypted, and it contains password hashes. A node that has lost
            its links lacks the recent writes of the others, so let a script run a2 cluster status first.

            # Restore some keys

            This writes the keys that are missing into the running cluster. Without --keep-existing it overwrites the
            current values too. For a recent mistake you need no backup: see a2 help undo.

                eu$ a2 console DEL greeting
                eu$ a2 snapshot restore today.a2s --into default --as-new-writes \
                      --keep-existing --key 'greet*'
                us$ a2 console GET greeting
                hello

            # Restore the whole cluster

            Start a new cluster from the file, and add the other nodes as usual. They copy the data from the first.

                eu2$ scp eu:today.a2s .
                eu2$ a2 cluster init --region eu --address 10.0.4.5 --from today.a2s
                Node eu is ready, and runs in the background as process ...
                eu2$ a2 cluster add us
                us2$ a2 cluster join 10.0.4.5:6379 TOKEN
                us2$ a2 console GET farewell
                goodbye
                eu2$ a2 snapshot diff today.a2s us

            The new cluster has its own id and secrets, so no old node can link with it. Applications need its ca.crt.
            ACL users keep their passwords; --password-file keeps that of the default user. On a machine that has run
            a node before, stop that node, move its data directory away, and add --force.

            One lost node needs no backup: see a2 help replace.
            """#,
        seeAlso: ["a2-snapshot(1)", "a2-cluster(1)", "a2-durability(7)", "a2-guide-undo(7)"])

    static let replace = Guide(
        name: "replace", summary: "replace or remove a node",
        text: #"""
            While a member is down, the others keep serving, but they cannot discard merge metadata and their memory
            grows. Restart, replace or remove it soon.

                (a cluster of eu, us and ap is running)
                eu$ a2 console SET greeting hello
                (the machine ap is lost)
                eu$ a2 cluster status
                ap    3   ap      10.0.3.5:6379  unreachable
                ap has answered neither peers nor clients...
                (exit status 1)

            If its disk is intact, start it again with a2 serve. It catches up, and no write is lost. If status says
            isolated, the node is running: see a2 help partition.

            # Replace a lost node

            Run replace on the machine of another member, and the printed command on the new machine. The successor
            gets the name, id and region of the old node, and copies the data from its peers.

                us$ a2 cluster replace ap
                  a2 cluster join 10.0.2.5:6379 ...
                ap2$ a2 cluster join 10.0.2.5:6379 TOKEN
                Node ap is ready, and runs in the background as process ...
                ap2$ a2 console GET greeting
                hello
                eu$ a2 cluster status
                Cluster 'a2' is healthy.

            Only writes that the old node had sent to no peer are lost. Never start the old node again. If only the
            disk was replaced and /etc/a2 is still there, add --force to the join command.

            # Remove a node

            Move its clients to other nodes first. A running node hands over its writes, leaves and shuts down:

                eu$ a2 cluster remove us --yes
                us has handed over its writes, left the cluster and shut down.
                eu$ a2 cluster status
                Cluster 'a2' is healthy.

            The same command expels a node that answers neither peers nor clients. Without --yes it says what would be
            lost, and asks. It refuses while the node still answers clients but has no link to a peer.

            A removed machine still has the cluster's secrets in /etc/a2. Delete them there; if you cannot, change the
            password and rotate the peer secret as a2-replication(7) describes, and create a new CA.
            """#,
        seeAlso: ["a2-cluster(1)", "a2-guide-partition(7)", "a2-replication(7)"])

    static let partition = Guide(
        name: "partition", summary: "handle a network partition",
        text: #"""
            During a network partition every node keeps serving reads and writes. When the links return, the nodes
            exchange the missed writes and merge them. Your task is to repair the network, and to remove no node.

            # Find the broken link

                (a cluster of eu, us and ap is running)
                eu$ a2 console SET stock 100
                ap$ a2 console GET stock
                100
                (the links of ap fail)
                eu$ a2 cluster status
                ap    3   ap      10.0.3.5:6379  isolated  0 of 2
                ap is running but reaches no peer. It has ... of unreplicated writes.
                (exit status 1)

            If only one link is down, status names its two ends and the reason. Check routes and firewalls for the
            peer port, 16379 by default. A node that is shown as unreachable may be running too: ask on its own
            machine. a2 console -c :map draws all links.

            # In the meantime

            Each side sees only its own new writes. Conditions such as SETNX hold only within a side, and a job in a
            queue can be delivered on both.

                eu$ a2 console DECRBY stock 3
                97
                ap$ a2 console DECRBY stock 5
                95

            The isolated node has the only copy of its new writes, so it cannot be removed:

                eu$ a2 cluster remove ap --yes
                a2: ap has no link to its peers, but still answers clients. ...
                (exit status 1)

            Memory grows on both sides until the partition ends. If it will never end, move the clients of the
            isolated node, save its data with a2 snapshot save, stop it, and replace or remove it.

            # Afterwards

                (the network is repaired)
                eu$ a2 cluster status --wait 1m
                Cluster 'a2' is healthy.
                us$ a2 console GET stock
                92
                eu$ a2 inspect digest --node eu,us,ap

            Both decrements count. inspect digest confirms that all nodes hold the same data, or lists the keys that
            differ. a2-commands(7) gives the conflict rule of each command.
            """#,
        seeAlso: ["a2-cluster(1)", "a2-guide-replace(7)", "a2-replication(7)", "a2-commands(7)"])

    static let undo = Guide(
        name: "undo", summary: "undo a FLUSHALL, a DEL or a bad deployment",
        text: #"""
            A node keeps its write-ahead log for a day by default, and a2 can write the keys of any earlier moment back
            into the running cluster. Stop the program that causes the damage, and leave the nodes running. Then log
            in to the machine of a node, as a user who can read its data directory.

            # Undo a flush

                (a cluster of eu and us is running)
                eu$ a2 console MSET price:1 19.90 price:2 4.50
                eu$ a2 console FLUSHALL

            A dry run changes nothing. If its time and counts are right, repeat it without --dry-run:

                eu$ a2 snapshot restore --until flush --into default --dry-run
                missing, to be restored: 2
                eu$ a2 snapshot restore --until flush --into default
                us$ a2 console GET price:1
                19.90

            Keys that clients have written since the flush keep their new values. Strong keyspaces have no history:
            restore them from a backup.

            # Undo wrong writes

            Find the first wrong write in the history of a damaged key:

                eu$ a2 console MSET price:1 0 price:2 0
                eu$ a2 inspect history price:1
                ...  node 1  ...  set  "0"

            Give the time at the start of that line as TIME, and select the keys. --overwrite replaces their current
            values:

                eu$ a2 snapshot restore --until TIME --key 'price:*' --overwrite \
                      --into default
                us$ a2 console GET price:2
                4.50

            It is safe to repeat an interrupted undo. a2-undo(7) has all forms of TIME, and the rules for writes that
            clients make during an undo.
            """#,
        seeAlso: ["a2-undo(7)", "a2-snapshot(1)", "a2-guide-backup(7)"])
}
