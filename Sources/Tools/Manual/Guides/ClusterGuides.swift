/// The guides to setting up a cluster, connecting to it and upgrading it.

extension Guide {
    static let firstCluster = Guide(
        name: "first-cluster", summary: "set up a secure cluster in three regions",
        text: #"""
            You need one machine in each region, with a2 installed and its clock synchronized. The machines must reach
            each other on TCP ports 6379 (clients) and 16379 (peers). To try a2 on one machine, run a2 demo instead.

            The prompts below name the machine. The paths are those of root; other users get ~/.config/a2 and
            ~/.local/share/a2.

            # Start the first node

                eu$ a2 cluster init --region eu --address 10.0.1.5
                Node eu is ready, and runs in the background as process ...
                  clients        rediss://10.0.1.5:6379
                  password       /etc/a2/password
                  cacert         /etc/a2/ca.crt

            This creates a password, a secret for the links between nodes, a CA, a certificate and /etc/a2/a2.toml.
            --address is the name or IP address at which the others reach this machine. Any option of a2 serve may
            follow, such as --maxmemory 4gb; nodes that join later copy those that are not addresses or paths.

            # Add the others

            Invite a node on the machine of any member, and run the printed command on the new machine:

                eu$ a2 cluster add us
                  a2 cluster join 10.0.1.5:6379 ...
                us$ a2 cluster join 10.0.1.5:6379 TOKEN
                Node us is ready, and runs in the background as process ...
                eu$ a2 cluster add ap
                ap$ a2 cluster join 10.0.1.5:6379 TOKEN
                Node ap is ready, and runs in the background as process ...

            A token works once and for 15 minutes; until then, treat it as a password. Behind NAT, give join the new
            machine's public --address.

            # Check it

                ap$ a2 cluster status
                NAME  ID  REGION  ADDRESS        STATE  PEERS   LAG    KEYS  CLIENTS
                eu    1   eu      10.0.1.5:6379  up     2 of 2  80 ms  0     0
                us    2   us      10.0.2.5:6379  up     2 of 2  110 ms 0     0
                ap    3   ap      10.0.3.5:6379  up     2 of 2  110 ms 0     0
                Cluster 'a2' is healthy.
                eu$ a2 console SET greeting hello
                OK
                ap$ a2 console GET greeting
                hello

            Applications need the node of their region, ca.crt and a login. Give each its own user, which replicates
            to all nodes:

                eu$ a2 console ACL SETUSER shop on '>its-password' '~*' +@all -@dangerous
                OK
                us$ REDISCLI_AUTH=its-password redis-cli --tls --cacert /etc/a2/ca.crt \
                      -h 10.0.2.5 -p 6379 --user shop GET greeting
                hello

            # Start it at boot

            a2 serve starts a node from its a2.toml, and a2 console SHUTDOWN stops it. To hand a node over to systemd,
            stop it, create a user with useradd --system a2, give it the files with chown -R a2 /etc/a2 /var/lib/a2,
            and run systemctl enable --now a2. Without the Debian package, first install the unit that a2 generate
            unit prints.
            """#,
        seeAlso: ["a2-cluster(1)", "a2-guide-connections(7)", "a2-guide-backup(7)", "a2-replication(7)"])

    static let connections = Guide(
        name: "connections", summary: "name nodes, and save their TLS settings and logins",
        text: #"""
            Wherever a subcommand takes a node, it accepts the same forms. HOST:PORT and :PORT are addresses. A URI is
            redis://USER:PASSWORD@HOST:PORT/DATABASE, or rediss:// for TLS. Any other word is a named connection, or
            else the name of a member in the cluster of the connection named default, or else a host.

            # On the machine of a node

            a2 cluster init and join save the connection named default, which is used when a command names no node.
            The other members need only their names:

                (a cluster of eu and us is running)
                eu$ a2 console PING
                PONG
                eu$ a2 inspect node us
                us: healthy

            # On another machine

            Copy ca.crt and a password, and describe the connection in ~/.config/a2/a2.toml, or in the file that
            A2_CONFIG names. Relative paths start at the directory of that file.

                laptop$ mkdir -p ~/.config/a2
                laptop$ scp eu:/etc/a2/ca.crt eu:/etc/a2/password ~/.config/a2/
                laptop$ printf '%s\n' '[console.nodes.prod]' \
                      'uri = "rediss://10.0.1.5:6379"' 'cacert = "ca.crt"' \
                      'password-file = "password"' 'color = "red"' >> ~/.config/a2/a2.toml
                laptop$ a2 console prod PING
                PONG
                laptop$ a2 cluster status --node prod
                Cluster 'a2' is healthy.
                laptop$ a2 snapshot save --node prod -o today.a2s
                laptop$ a2 snapshot diff today.a2s prod
                laptop$ a2 bench run -u prod -t ping -n 100 -c 1

            A connection has the keys uri, user, password-file, cacert, cacertdir, cert, cert-key, sni and insecure,
            which mean the same as the flags, and color for the prompt of the console. Its TLS settings replace those
            of the command line, and also apply to the other members that a tool discovers through it.
            """#,
        seeAlso: ["a2-console(1)", "a2.toml(5)"])

    static let upgrade = Guide(
        name: "upgrade", summary: "restart or upgrade the nodes without downtime",
        text: #"""
            Restart one node at a time. A node that shuts down first sends its remaining writes to its peers, and
            catches up by itself when it returns. Its clients use another node in the meantime. Read a2-changes(7) of
            the new release first.

            A cluster has one format level, which covers its files, its links and its merge rules. A release reads all
            levels up to its own, and writes the level of the cluster. So old and new nodes work together, and the old
            release can return, until you raise the level in the last step.

            # From release 0.9

            This one upgrade needs a full stop, because 0.9 does not link with later releases. Save a snapshot, with
            --cluster if the data is spread. Stop all nodes with SHUTDOWN or SIGTERM, install the new binary, and start
            them. Each node converts its data directory to format level 2 at its first start. That step is atomic, so
            after a crash just start the node again. Nodes with --ephemeral lose their data in a full stop: restore the
            snapshot into them.

            A member that is down does not prevent the upgrade. Install the new binary on it before it returns. The way
            back to 0.9 is to restore the snapshot that 0.9 has saved, which loses the writes since; see a2 help backup.

            # Replace the binaries

            Begin with a healthy cluster and a backup:

                (a cluster of eu and us is running)
                eu$ a2 cluster status
                Cluster 'a2' is healthy.
                eu$ a2 snapshot save -o before-upgrade.a2s

            On each machine in turn, install the new binary, check that it accepts the configuration, and restart the
            node. Under systemd, systemctl restart a2 replaces the second and third command.

                us$ a2 serve --check-config
                us$ a2 console SHUTDOWN
                (the process on us has ended)
                us$ a2 serve >> /var/lib/a2/a2.log 2>&1 &
                us$ a2 cluster status --wait 5m
                Cluster 'a2' is healthy.

            Continue with the next machine only after status has succeeded. To return to the old release, install it
            and restart the node in the same way.

            # Raise the format level

            Run the new release for as long as you may want to return. This shows which level each node writes and
            reads, and changes nothing:

                eu$ a2 cluster upgrade --check
                NAME  ID  RELEASE  WRITES  READS UP TO
                The format level is ...

            Then raise the level. Features that need it become available, and there is no way back but the backup. A
            release without a new level needs no such step, and the command says so.

                eu$ a2 cluster upgrade --yes
                The format level ...

            It refuses until every member has announced the new level. A member that is down counts with the release
            that it last ran, and adopts the level when it returns. Upgrade or remove a member that is still old.

            # If an old release starts too late

            On a data directory or a snapshot of a higher level, it names both levels, changes nothing and exits. If
            its own directory still has the old level, it runs, but its peers refuse it and a2 cluster status shows both
            levels as the reason. Its writes are kept, and merge once it runs the new release. A new node with an old
            release cannot join.
            """#,
        seeAlso: ["a2-cluster(1)", "a2-changes(7)", "a2-guide-backup(7)", "a2-replication(7)"])
}
