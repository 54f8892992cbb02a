/// The part of a2-replication(7) about who may enter: links, TLS and users.
import Options

enum SecurityNotes {
    static var manual: String {
        ".Sh SECURITY\n" + topics.map { ".Ss \($0.title)\n" + Mdoc.paragraphs($0.texts) }.joined()
            + ".Ss Three regions with TLS and a user\n.Bd -literal\n\(example)\n.Ed\n"
    }

    private static let topics: [(title: String, texts: [String])] = [
        (
            "Links",
            [
                "With a --peer-secret-file, links run over TLS 1.3 and need no certificates. Both ends prove that they know the "
                    + "secret, and the proof holds for this one TLS session. A member is trusted with everything, users included. "
                    + "Without a secret, links stay on one machine, are not encrypted, and let every process there join.",
                "To change the secret, add the new one as the file's second line on all nodes, then swap the lines, then remove the "
                    + "old one. Restart the nodes one after the other at each step.",
            ]
        ),
        (
            "TLS for clients",
            [
                "The options are Redis'; a2-certificates(1) makes the files. A node looks at them every 10 seconds, on SIGHUP and at "
                    + "CONFIG SET. New connections get the new certificate, and the others stay. Files that do not fit are "
                    + "logged, and change nothing.",
                "With tls-auth-clients-user, a client is logged in as the user that its certificate names. Make such a user with "
                    + "resetpass. A certificate that names no user leaves its client with the default user, so give that a password.",
            ]
        ),
        (
            "Users",
            [
                "Users belong to the cluster: ACL SETUSER and ACL DELUSER on one node hold on all, and are kept like data. WAIT tells "
                    + "how many nodes have the edit. A node that is cut off cannot know of it until its link is back. A node with an "
                    + "aclfile has the users of that file instead.",
                "Of edits at once, the one that takes a right away wins. DELUSER wins against every SETUSER, and off against on. "
                    + "Of two edits of commands or selectors, only what both allow holds; the log and the flag conflict of ACL GETUSER "
                    + "say so until the next edit. Passwords and patterns are added and removed one by one: resetpass and resetkeys "
                    + "leave those that their node had not seen.",
                "An edit may have to wait for a long script, until script-time-limit at most. On the script's own node it ends the "
                    + "script of the user that it names instead.",
                "requirepass, or password-file, is one more password of the default user, on its node only. Give every node one: "
                    + "a node that starts empty knows only the default user until it has met a peer.",
                "After 10 wrong passwords within a second from another machine, that machine's next tries wait for the next second.",
                "KEYS, SCAN, RANDOMKEY and CLUSTER GETKEYSINSLOT list only the keys that match one of the user's patterns; Redis "
                    + "lists all. Keyspace notifications show the names of all keys to a user that may subscribe to their channels.",
                "The commands of @admin show or change everything: leave them out of a restricted user. A2.EXPORT, A2.DIGEST, "
                    + "A2.HOT and A2.EVENTS also need the permission to read all keys. A2.EXPORT includes the hashes of passwords.",
                "Snapshots contain the hashes of passwords. RDB exports, and restores into a running node, leave users out.",
            ]
        ),
    ]

    private static let example = #"""
        umask 077
        openssl rand -hex 32 > secret
        openssl rand -hex 32 > password
        a2 certificates authority
        a2 certificates server localhost 127.0.0.1
        for n in 1 2 3; do
            a2 serve --node-id $n --data-dir data$n --port 0 --tls-port 700$n \e
                --tls-cert-file certificates/localhost.crt \e
                --tls-key-file certificates/localhost.key \e
                --password-file password --peer-secret-file secret \e
                --peer-port 1700$n --peer 127.0.0.1:17001,127.0.0.1:17002,127.0.0.1:17003 &
        done
        until a2 console --cacert certificates/ca.crt -p 7001 --password-file password \e
            ACL SETUSER shop on '>its-password' '~cart:*' +@all -@dangerous +info
        do sleep 1; done
        a2 console --cacert certificates/ca.crt -p 7003 --user shop --askpass
        """#
}
