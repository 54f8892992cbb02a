/// a2-undo(7): the page for the day of a FLUSHALL, a wrong DEL or a bad deploy. `a2 man` prints it, and the repository
/// keeps the output.

import Options

public enum UndoPage {
    public static let manualName = "a2-undo.7"

    public static var manual: String {
        var text = Mdoc.head("a2-undo", "7", "take a mistake back on a live cluster")
        text += ".Sh DESCRIPTION\n" + Mdoc.paragraphs(opening) + screen(firstScreen) + Mdoc.list(kinds)
        text += ".Sh OTHER MISTAKES\n" + Mdoc.paragraphs(others) + screen(historyScreen) + Mdoc.list(times)
        for (title, texts) in sections { text += ".Sh \(title)\n" + Mdoc.paragraphs(texts) }
        text += ".Sh EXAMPLES\n" + Mdoc.examples(examples)
        return text + ".Sh SEE ALSO\n.Xr a2-inspect 1 ,\n.Xr a2-snapshot 1 ,\n.Xr a2-durability 7\n"
    }

    private static func screen(_ lines: String) -> String {
        ".Bd -literal\n" + lines.replacing("-", with: "\\-") + "\n.Ed\n"
    }

    private static let opening = [
        "Leave the nodes running. Stop the program that does the damage. Log in to the machine of a node, best the one "
            + "that took the mistake, as a user who may read its data directory.",
        "After a FLUSHALL or FLUSHDB type the command below. It changes nothing. If the time and the numbers are right, "
            + "type it again without --dry-run. The keys come back as new writes and reach every node.",
    ]

    private static let firstScreen = """
        $ a2 snapshot restore --until flush --into localhost:6379 --dry-run
        from    /var/lib/a2, node 1 of cluster 'shop'
        before  2026-03-01T02:14:07.113Z, 6 min ago: a flush on node 2
        into    localhost:6379, node 1 of cluster 'shop'
        gone, to be put back: 99120
            0 "cart:17"  hash of 1: "book" "2"
        written since, left alone without --overwrite: 880
            0 "visits"  "70412"; now "31"
        past their deadline, stay gone: 12
            0 "lock:4"  "1" until 2026-03-01T02:14:30.000Z
        dry run: 99120 keys would be written
        """

    private static let kinds: [Mdoc.Item] = [
        ("gone", "The key comes back with its value and its deadline, into its database."),
        (
            "written since",
            "The key differs now, or clients have written it anew and removed it again. It stays as it is, also a counter or "
                + "a hash that clients have begun again. --overwrite sets it back, and the newer value is lost. --limit lists more keys."
        ),
        ("past their deadline", "The key would have expired by now. It is never written."),
        ("the same", "The key is what it was."),
    ]

    private static let others = [
        "Ask for the history of one damaged key. Give the time of the first wrong line to --until, and name the keys with "
            + "--key. Wrong values need --overwrite. A key that clients have rightly deleted since comes back too, so choose "
            + "the pattern and the time narrowly. Keys that did not exist then are never touched."
    ]

    private static let historyScreen = """
        $ a2 inspect history price:9 --data-dir /var/lib/a2
        2026-03-01T01:00:00.000Z  node 1  1772326800000+0@1  set  "19.90"
        2026-03-01T02:14:07.113Z  node 2  1772331247113+0@2  set  "0"
        $ a2 snapshot restore --until 2026-03-01T02:14:07.113Z --key 'price:*' --overwrite --into localhost
        """

    private static let times: [Mdoc.Item] = [
        (
            "flush, flush:2",
            "Exactly what the last flush removed, or the one before. Clients of Redis Cluster send one to every node: take "
                + "them back one after the other, the last first."
        ),
        ("90s, 10m, 2h, 1d", "So long ago. For the second run take the time that the dry run has printed."),
        (
            "02:14Z, 03:14:07+01:00",
            "The last time that the clock showed this. A date may stand in front. The zone is required."
        ),
        ("1772331247113", "Unix milliseconds."),
        ("1772331247113+0@2", "Before this write of the one key that --key names."),
    ]

    private static let sections: [(title: String, texts: [String])] = [
        (
            "HOW TO BE SURE",
            [
                "The last line says how many keys were written and how many peers have confirmed them. A second dry run "
                    + "finds no key that is gone. a2 inspect digest with a --node for each node says that they agree.",
                "An undo that was interrupted can be run again. It prints the time at which it begins to write: "
                    + "--until with that time and --overwrite brings back what it has overwritten.",
            ]
        ),
        (
            "CLIENTS THAT WRITE MEANWHILE",
            [
                "The node puts a key back only if it is still missing. A value or a field that a client writes on another node "
                    + "at the same time wins over the restored one, also across a cut link. Increments add to the restored "
                    + "number. Elements join the restored collection and share its deadline. Of two types under one name the "
                    + "client's shows.",
                "Run one undo at a time. Two on different nodes would put the elements of a list back twice.",
            ]
        ),
        (
            "HOW FAR BACK",
            [
                "a2 snapshot status DIR and a2_undo_reach_seconds of INFO persistence say it. A node keeps snapshot-keep-hours "
                    + "of its past while its disk is less than snapshot-keep-disk-percent full. CONFIG SET raises both at once. "
                    + "Another node may reach further. A node with --ephemeral keeps no past.",
                "A node that was cut off for long gets states from its peers instead of single writes. If the moment lies in "
                    + "such a time, the undo refuses and names the node whose directory knows better. --force takes what this "
                    + "one knows. A flush that fell wholly into such a time is not in this log, and --until flush would find "
                    + "an earlier one: check the time that the dry run prints.",
            ]
        ),
        (
            "LIMITS",
            [
                "Times go by the clocks of the nodes that wrote. A time within milliseconds of another node's transaction may "
                    + "divide it. Users, scripts and functions are not written into a running node. A key goes in one command: "
                    + "a million elements stop the node for seconds, and a key beyond proto-max-bulk-len is reported and left "
                    + "out. The tool replays 512 MB of snapshot and log at a time in its own memory."
            ]
        ),
    ]

    private static let examples: [(command: String, meaning: String)] = [
        (
            "a2 snapshot restore --until 10m --key 'cart:*' --into localhost",
            "bring back carts deleted in the last ten minutes"
        ),
        (
            "a2 snapshot restore /var/lib/a2 --until 02:14Z --into staging:6379",
            "write the keys of then into another cluster"
        ),
        (
            "a2 snapshot restore /var/lib/a2 --until 02:14Z --data-dir then",
            "make a directory of then, which begins a cluster of its own"
        ),
    ]
}
