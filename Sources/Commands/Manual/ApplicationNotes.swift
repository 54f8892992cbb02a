/// The part of a2-replication(7) for the authors of applications: queues, messages, caches and scripts in several regions.
import Options

enum ApplicationNotes {
    static var manual: String {
        ".Sh APPLICATIONS\n" + topics.map { ".Ss \($0.title)\n" + Mdoc.paragraphs($0.texts) }.joined()
            + ".Ss A job queue\n" + Mdoc.paragraphs(["With redis-py. Its arguments are the ports of two nodes."])
            + ".Bd -literal\n\(jobQueue)\n.Ed\n"
    }

    private static let topics: [(title: String, texts: [String])] = [
        (
            "Cluster clients",
            [
                "CLUSTER SLOTS, SHARDS and NODES spread the slots over the living nodes of the asked node's --region. A node that is "
                    + "silent for 3 seconds loses its slots to the others. Every node still has and takes every key, and none answers MOVED. "
                    + "So ask one node for KEYS, SCAN and DBSIZE: a client that asks all gets each key once from each.",
                "Behind NAT, give the cluster-announce options. Clients that look at INFO first, as redis-py 4 does, need --cluster-enabled.",
            ]
        ),
        (
            "HTTP",
            [
                "With --http, /metrics is A2.METRICS, /ready is A2.READY, and /health says that all loops turn. These need no password. "
                    + "The path / is a status page. a2-generate(1) writes a dashboard and alerts. "
                    + "On a port without TLS that other machines can reach, set http-commands to no: it then serves only these three paths, "
                    + "and never asks for a password.",
                "Commands have the form of Upstash's REST API: /set/KEY/VALUE, or a POST of one JSON array to /, or of several to /pipeline "
                    + "or /multi-exec. /api/kv/KEY reads and writes the field value of a JSON object. Commands that wait, subscribe or "
                    + "change the connection are refused. A request may take 1 MB. Replies of more than 64 MB close the connection.",
                "Send PASSWORD or USER:PASSWORD as Authorization, Bearer or Basic; --http-tls keeps it secret. Without a password, "
                    + "commands are served only at localhost. Requests that another site has caused are refused. "
                    + "A GET without Authorization can only read, because any link can cause one: send other commands with POST.",
            ]
        ),
        (
            "Queues",
            [
                "Where clients of several nodes wait on one key with BLPOP and its kin, or read one consumer group, the nodes take "
                    + "turns. For its first pop-turn-ms an element belongs to the node that wrote it, if clients wait there. After "
                    + "that it goes from node to node. A node keeps its turns for ten seconds after its last such command.",
                "So each job is done once while the links are up. A job can be done twice while a link is cut, and when two regions "
                    + "begin to work on a backlog within one lag of each other. Write jobs so that a second run does no harm.",
                "LPOP, RPOPLPUSH, ZPOPMIN and scripts take no turns. Workers that fetch their jobs that way, as BullMQ's do, "
                    + "belong on one node at a time; so do BullMQ's producers, unless they give each job a jobId. "
                    + "BullMQ numbers its jobs with INCR: two regions get the same number, and one job replaces the other.",
            ]
        ),
        (
            "Streams",
            [
                "A consumer group is one group in all regions. It gets every entry, also one that arrives late with a lower id. When "
                    + "a region dies, its pending entries stand in XPENDING elsewhere, and XAUTOCLAIM takes them.",
                "Let XADD choose the ids. An id that two regions give is two entries, with one place among the pending. DEL and SET of the key "
                    + "beat what other regions do to its groups at the same time; their new entries stay. A region that catches up by a "
                    + "state, after a cut that has outlasted the log, keeps its groups and their stream: delete the key again.",
                "Once a second node has added to a stream, XREAD returns an entry only when no node can add one with a lower id. "
                    + "That takes about one round trip, also for an entry of the reader's own node. A reader can miss entries of the "
                    + "first round trip after the second node begins, and entries of a node that is unreachable for longer than "
                    + "stream-ordered-wait. XREAD ORDERED, or stream-read ordered, closes the first gap by holding back every stream. "
                    + "A node that stops holds readers up once, for stream-ordered-wait. MAXLEN must leave room for a round trip's "
                    + "entries, or they are trimmed before a reader sees them. "
                    + "With stream-read eager nothing is held back, and a reader misses most entries of other regions.",
            ]
        ),
        (
            "Messages, notifications and caches",
            [
                "PUBLISH reaches the subscribers of all nodes, at most once, and never ahead of what its node had written before. A "
                    + "node sends a message only to peers where a client listens. What is published while a link is cut does not "
                    + "cross it later. INFO counts messages that a link has lost as a2_publish_dropped.",
                "Each node sends keyspace notifications to its own subscribers. It names a peer's change by its net effect, and sends "
                    + "none for what repair brings. Keys expire on every node, so a job that the event expired starts runs once in "
                    + "each region: listen for it in one.",
                "With CLIENT TRACKING a write in another region invalidates when it arrives. A cache is as fresh as its node.",
            ]
        ),
        (
            "Scripts and locks",
            [
                "A script is atomic on its node. What it writes replicates; the script does not run again. SCRIPT LOAD and FUNCTION "
                    + "LOAD reach all nodes.",
                "A lock made of SET NX or of a script excludes on one node. Two regions can both get it within the lag, or while "
                    + "their link is cut.",
                "While a script holds keys, its node neither sends nor applies writes of its peers. That is why script-time-limit "
                    + "ends a script after a minute. The limit also covers compiling and built-in functions; a script can exceed it "
                    + "by one operation on its largest value.",
                "Each node runs the text of a new library once in the background to learn its functions, and each thread runs it "
                    + "again at its first FCALL. A text may run for 500 ms and register about 16,000 functions; long names and "
                    + "descriptions lower that number. Names and descriptions of all libraries together are limited by "
                    + "script-memory-max.",
                "A library that one node accepted may not load on another, for example with a lower script-memory-max. That node "
                    + "logs the reason, counts the library in a2_library_troubles of INFO, and retries at growing intervals. "
                    + "Other libraries keep working. FUNCTION DELETE, FLUSH and DUMP never run a text.",
            ]
        ),
    ]

    private static let jobQueue = """
        import sys, threading, redis

        regions = [redis.Redis(port=int(port)) for port in sys.argv[1:]]

        def work(node, mine):
            while node.scard("done") < 100:
                # The job stays in a list until it is done.
                job = node.blmove("jobs", mine, 0.2, "RIGHT", "LEFT")
                if job is not None:
                    node.sadd("done", job)
                    node.lrem(mine, 1, job)

        workers = [threading.Thread(target=work, args=(node, f"busy:{n}"))
                   for n, node in enumerate(regions)]
        for worker in workers: worker.start()
        for job in range(100): regions[job % 2].lpush("jobs", job)
        for worker in workers: worker.join()
        print(regions[0].scard("done"), "jobs done")
        """
}
