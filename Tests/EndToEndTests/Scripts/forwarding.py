"""Clients of a cluster that spreads its data: forwarding.py BINARY NAME.

`commands` is part of every test run. With one copy no delay can change a home. The others run in .ci/nightly."""
import glob, json, os, re, signal, socket, subprocess, sys, threading, time, urllib.request
import redis
from nodes import BINARY, Client, Cluster, Node, cleanup, free_port, info, pause, run, stall_disk, until, write

TRANSCRIPTS = os.path.abspath(os.path.join(__file__, "../../../Transcripts"))
sys.path.append(TRANSCRIPTS)
import record

# These are about the node that is asked, or keys that only it serves.
TRANSCRIPTS_OF_ONE_NODE = "operation-valkey9.txt", "hotkeys-redis8.txt", "quotas.txt", "search-transaction.txt"


def patiently(condition, seconds=900):
    """Partitions move four at a time, which takes minutes on a starved machine."""
    until(condition, seconds, pause_seconds=0.1)


def homes(node):
    """The client port of each slot's home."""
    ranges = node.call("CLUSTER SLOTS")
    return {slot: home[1] for first, last, home in ranges for slot in range(first, last + 1, 64)} if isinstance(ranges, list) else {}


def node_with_http(flags, number, peer_port):
    http = free_port()
    node = Node(f"--http 127.0.0.1:{http} --http-tls no {flags}", number, peer_port)
    node.http = http
    return node


class SpreadCluster(Cluster):
    def __init__(self, count, flags):
        super().__init__(count, flags, make_node=node_with_http)
        self.settle()

    def is_settled(self):
        maps = [homes(node) for node in self.nodes]
        shares = [list(maps[0].values()).count(node.port) for node in self.nodes]
        return (all(other == maps[0] for other in maps) and sum(shares) == 256 and max(shares) - min(shares) <= 12
                and all(is_placed(node) for node in self.nodes))

    def settle(self):
        try:
            patiently(self.is_settled)
        except AssertionError as error:
            raise AssertionError([info(node, "placement") for node in self.nodes]) from error

    def tag(self, node):
        """A hash tag whose home is `node`."""
        places = homes(node)
        return next(tag for tag in ("{%d}" % n for n in range(10000)) if places[node.call("CLUSTER KEYSLOT " + tag) // 64 * 64] == node.port)


def is_placed(node):
    facts = info(node, "placement")
    return node.call("A2.READY") == b"OK" and (facts["a2_spread"], facts["a2_moves"], facts["a2_plan_pending"]) == ("1", "0", "0")


def pipeline(client, *lines):
    client.wire.send_packed_command(client.wire.pack_commands([line.split() for line in lines]))
    return [client.read() for _ in lines]


def scan(call, command="SCAN", options="COUNT 7"):
    cursor, found = b"0", []
    while True:
        cursor, page = call(f"{command} {cursor.decode()} {options}")
        assert int(cursor) < 2**53
        found += page
        if cursor == b"0":
            return found


def blocked(node):
    return int(info(node, "clients")["blocked_clients"])


def check_keys(call, here, far, other):
    assert pipeline(call, f"INCR {far}n", f"INCR {here}n", f"INCR {other}n", "PING", f"INCR {far}n", "NOSUCH", f"GET {far}n")[:5] == [1, 1, 1, b"PONG", 2]
    assert call(f"MSET {far}a 1 {here}a 2 {other}a 3 {far}b 4") == b"OK"
    assert call(f"MGET {other}a nothing {far}b {here}a {far}a") == [b"3", None, b"4", b"2", b"1"]
    assert call(f"EXISTS {far}a {far}a {here}a nothing") == 3 and call(f"DEL {far}a {here}a {other}a nothing") == 3
    for line in f"RENAME {far}b {other}b", f"MSETNX {far}x 1 {here}x 1", f"BLPOP {far}x {here}x 0", f"SORT {far}x BY w*":
        assert call(line).startswith("CROSSSLOT"), line
    call.send("CLIENT REPLY SKIP")
    call.send(f"INCR {far}b")
    assert call(f"GET {far}b") == b"5"
    large = b"x" * (3 << 20)
    assert call(f"SET {far}large", large) == b"OK" and call(f"GET {far}large") == large
    assert call("FLUSHALL") == b"OK" and call("DBSIZE") == 0 and call("RANDOMKEY") is None
    keys = sorted(b"k%d" % n for n in range(300))
    assert call("MSET " + " ".join(f"{key.decode()} 1" for key in keys)) == b"OK"
    assert call("DBSIZE") == 300 and sorted(call("KEYS *")) == keys and call("RANDOMKEY") in keys
    assert sorted(scan(call)) == keys and sorted(call("SCAN 0 COUNT 1000")[1]) == keys
    call(f"SADD {far}set " + " ".join(map(str, range(500))))
    assert sorted(map(int, scan(call, f"SSCAN {far}set"))) == list(range(500)) and call(f"DEL {far}set") == 1
    assert call(f"QUOTAGET {far}q") is None and call("QUOTAGET {a2}q") is None


def peak_bytes(node):
    return next(int(line.split()[1]) << 10 for line in open(f"/proc/{node.process.pid}/status") if line.startswith("VmHWM"))


def check_large_replies(cluster, *tags):
    """A few kilobytes of requests ask for 75 MB, which no node may hold at once."""
    call, values = cluster.nodes[0].call, [bytes([65 + n]) * (200_000 + 300_000 * n) for n in range(3)]
    for tag, value in zip(tags, values):
        assert call(f"SET {tag}v", value) == b"OK"
    before = list(map(peak_bytes, cluster.nodes))
    lines = [line for _ in range(50) for tag in tags for line in (f"GET {tag}v", "MULTI", f"INCR {tag}reads", "EXEC")]
    call.wire.send_packed_command(call.wire.pack_commands([line.split() for line in lines]))
    for count in range(1, 51):
        for value in values:
            replies = [call.read() for _ in range(4)]
            assert replies == [value, b"OK", b"QUEUED", [count]], [str(reply)[:80] for reply in replies]
    growth = [peak_bytes(node) - earlier for node, earlier in zip(cluster.nodes, before)]
    assert max(growth) < 40 << 20, growth
    # This client reads nothing before it has sent all, which is more than the sockets hold.
    lines = [["GET", f"{tags[0]}v"], ["SET", f"{tags[1]}w", values[0]]] * 60
    call.wire.send_packed_command(call.wire.pack_commands(lines))
    assert [call.read() for _ in lines] == [values[0], b"OK"] * 60
    # One that disconnects leaves nothing behind.
    leaver = Client(cluster.nodes[0].port)
    leaver.wire.send_packed_command(leaver.wire.pack_commands([["GET", f"{tags[0]}v"]] * 100))
    assert leaver.read() == values[0]
    leaver.wire.disconnect()
    assert call("FLUSHALL") == b"OK"


def check_cursors_across_restart(cluster, far):
    first, home = cluster.nodes[:2]
    names = {f"{far}k{n}".encode() for n in range(400)}
    assert first.call("MSET", *(word for name in names for word in (name, 1))) == b"OK" and first.call(f"SADD {far}all", *names) == 400
    assert sorted(scan(first.call, options=f"MATCH {far}k*")) == sorted(names)
    scans = {"SCAN": [b"0", set()], f"SSCAN {far}all": [b"0", set()]}

    def advance(is_done):
        for command, state in scans.items():
            while not is_done(*state):
                state[0], page = first.call(f"{command} {state[0].decode()} MATCH {far}k*")
                state[1].update(page)

    advance(lambda _, found: len(found) > 200)
    home.process.kill()
    home.process.wait()
    home.start()
    patiently(lambda: first.call(f"SCARD {far}all") == 400)
    advance(lambda cursor, _: cursor == b"0")
    assert all(found == names for _, found in scans.values())


def check_transactions(call, second, here, far, other):
    assert pipeline(call, "MULTI", f"INCR {far}t", f"INCR {far}u", "EXEC", f"GET {far}t") == [b"OK", b"QUEUED", b"QUEUED", [1, 1], b"1"]
    assert pipeline(call, "MULTI", f"INCR {far}t", f"INCR {here}t", "EXEC")[3].startswith("CROSSSLOT")
    assert "several nodes" in pipeline(call, "MULTI", "FLUSHALL", "DISCARD")[1] and call(f"GET {far}t") == b"1"
    for tag in far, here:
        assert call(f"WATCH {tag}w") == b"OK" and second(f"SET {tag}w 1") == b"OK"
        assert pipeline(call, "MULTI", f"INCR {tag}w", "EXEC")[2] is None
        assert pipeline(call, f"WATCH {tag}w", "MULTI", f"INCR {tag}w", "EXEC")[3] == [2]
        assert call(f"WATCH {tag}w") == b"OK" and second(f"SET {tag}w 1") == b"OK"
        assert pipeline(call, "UNWATCH", "MULTI", f"INCR {tag}w", "EXEC")[3] == [2]
    assert pipeline(call, "MULTI", "SELECT 2", f"SET {far}d 2", "EXEC", f"GET {far}d", "SELECT 0", f"GET {far}d")[4:] == [b"2", b"OK", None]
    script = "redis.call('incr', KEYS[1]) return redis.call('incr', ARGV[1])"
    assert call("EVAL", script, 1, f"{far}s", f"{far}s2") == 1
    assert call("EVAL", script, 1, f"{far}s", f"{other}s").startswith("CROSSSLOT") and call(f"GET {far}s") == b"1"
    assert call("EVAL", "return redis.call('get', ARGV[1])", 0, f"{here}s").startswith("CROSSSLOT")
    text = "return #KEYS"
    assert call("EVAL", text, 0) == 0 and call("EVALSHA", call("EVAL", "return redis.sha1hex(ARGV[1])", 0, text), 1, f"{other}s") == 1
    assert call("FUNCTION LOAD", "#!lua name=l\nredis.register_function('f', function(k) return redis.call('incr', k[1]) end)") == b"l"
    assert call(f"FCALL f 1 {other}f") == 1
    assert call("ACL SETUSER limited on >pass +@all -incr ~*") == b"OK"


def check_script_kill(first, home, far):
    assert first.call("SCRIPT KILL").startswith("NOTBUSY") and home.call("CONFIG SET busy-reply-threshold 10") == b"OK"
    runner = Client(first.port)
    runner.send("EVAL", "while true do end", 1, f"{far}s")
    until(lambda: first.call("SCRIPT KILL") == b"OK")
    assert "killed" in runner.read() and home.call("CONFIG SET busy-reply-threshold 5000") == b"OK"


def check_listeners(cluster, here, far):
    first, home = cluster.nodes[:2]
    call, waiter = first.call, Client(first.port)
    for tag in far, here:
        waiter.send(f"BLPOP {tag}l 0")
        until(lambda: blocked(first) > 0)
        assert home.call(f"RPUSH {tag}l a") == 1 and waiter.read() == [f"{tag}l".encode(), b"a"]
        assert waiter(f"BLPOP {tag}l 0.01") is None
    number = waiter("CLIENT ID")
    waiter.send(f"XREAD BLOCK 0 STREAMS {far}x $")
    until(lambda: call(f"CLIENT UNBLOCK {number} ERROR") == 1)
    assert waiter.read().startswith("UNBLOCKED")
    waiter.send(f"BLPOP {far}l 0")
    until(lambda: blocked(first) == 1)
    waiter.wire.disconnect()
    until(lambda: blocked(first) == 0)
    call(f"RPUSH {far}l b")
    until(lambda: call(f"LRANGE {far}l 0 -1") == [b"b"])

    listener, reader = Client(first.port), Client(first.port)
    assert reader(f"CLIENT TRACKING ON REDIRECT {listener('CLIENT ID')}") == b"OK"
    listener("SUBSCRIBE __redis__:invalidate")
    reader(f"GET {far}c")
    home.call(f"SET {far}c 1")
    until(lambda: listener.read()[2] == [f"{far}c".encode()])
    for node in cluster.nodes:
        node.call("CONFIG SET notify-keyspace-events E$")
    subscriber = Client(first.port)
    subscriber("SUBSCRIBE __keyevent@0__:set")
    until(lambda: home.call(f"SET {far}e 1") and subscriber.wire.can_read(0.05))
    assert subscriber.read()[2] == f"{far}e".encode()


def broadcast_client(node, options=""):
    """A client with BCAST, and a function that returns its next invalidation."""
    listener, tracker = Client(node.port), Client(node.port)
    number = listener("CLIENT ID")
    listener("SUBSCRIBE __redis__:invalidate")
    assert tracker(f"CLIENT TRACKING ON REDIRECT {number} BCAST {options}") == b"OK"
    return tracker, lambda: listener.read()[2]


def check_broadcast(cluster, here, far):
    """Each write is reported once, however many nodes hold the key."""
    first, home = cluster.nodes[:2]
    tracker, invalidation = broadcast_client(first, "PREFIX b: NOLOOP")
    for tag in far, here, "{a2}", far:
        assert pipeline(tracker, f"SET b:{far}own 1", f"SET b:{tag}own 1") == [b"OK"] * 2
        assert pipeline(home.call, f"SET c:{tag} 1", f"SET b:{tag} 1") == [b"OK"] * 2
        assert invalidation() == [f"b:{tag}".encode()]
    # The whole cache is dropped when the subscription ends, and again once it has been renewed.
    assert home.call("CLIENT KILL LIB-NAME a2-forwarded") > 0 and [invalidation(), invalidation()] == [None, None]
    assert home.call(f"SET b:{far} 2") == b"OK" and invalidation() == [f"b:{far}".encode()]
    assert tracker("CLIENT TRACKING OFF") == b"OK"
    until(lambda: all(info(node)["tracking_total_prefixes"] == "0" for node in cluster.nodes))


def check_monitor(cluster, here, far):
    first, home = cluster.nodes[:2]
    monitors = [Client(first.port), Client(home.port)]
    assert [monitor("MONITOR") for monitor in monitors] == [b"OK"] * 2
    lines = [f"SET {far}m 1", f"MGET {far}m {here}m", "MULTI", f"INCR {far}m", "EXEC", f"BLPOP {here}m 0.01", f"EVAL redis.call('get',KEYS[1]) 1 {far}m"]
    pipeline(first.call, *lines)
    for node, monitor, expected in zip(cluster.nodes, monitors, [lines + [f"get {far}m"], []]):
        node.call("ECHO end")
        shown = list(iter(lambda: monitor.read().decode().split("] ", 1)[1].replace('"', ""), "ECHO end"))
        assert shown == expected, shown
        monitor.wire.disconnect()


def check_cluster_clients(cluster, far):
    first, home = cluster.nodes[:2]
    total = first.call("DBSIZE")
    for node in cluster.nodes:
        assert node.call("CONFIG SET redirect yes") == b"OK"
    moved = f"MOVED {first.call('CLUSTER KEYSLOT ' + far)} 127.0.0.1:{home.port}"
    until(lambda: first.call(f"GET {far}t") == moved)
    assert pipeline(first.call, "MULTI", f"INCR {far}t", "EXEC", "PING")[2:] == [moved, b"PONG"]
    assert sum(node.call("DBSIZE") for node in cluster.nodes) == total == sum(len(set(scan(node.call))) for node in cluster.nodes)
    assert sum(len(node.call("KEYS *")) for node in cluster.nodes) == total
    request = urllib.request.Request(f"http://127.0.0.1:{first.http}/", json.dumps(["GET", f"{far}t"]).encode(), {"Content-Type": "application/json"})
    assert b'"1"' in urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).read()


def commands():
    cluster = SpreadCluster(3, "--copies 1 --fsync always")
    first = cluster.nodes[0]
    here, far, other = map(cluster.tag, cluster.nodes)
    check_large_replies(cluster, far, other, here)
    check_keys(first.call, here, far, other)
    check_transactions(first.call, cluster.nodes[2].call, here, far, other)
    denied = first.user("limited")("EVAL", "return redis.call('incr', KEYS[1])", 1, f"{far}s")
    assert "permission" in denied or "can't run" in denied, denied
    check_script_kill(first, cluster.nodes[1], far)
    check_listeners(cluster, here, far)
    check_broadcast(cluster, here, far)
    check_monitor(cluster, here, far)
    check_cluster_clients(cluster, far)
    first.call("CONFIG SET redirect no")
    check_cursors_across_restart(cluster, far)
    cluster.nodes[1].process.kill()
    until(lambda: str(first.call(f"GET {far}t")).startswith("CLUSTERDOWN"))
    assert first.call("FLUSHALL").startswith("CLUSTERDOWN") and first.call(f"GET {here}w") == b"2"


def quorum():
    """Every kind of command under a quorum, at its home and forwarded; then with copies that stop in a pipeline."""
    cluster = SpreadCluster(4, "--copies 3 --consistency quorum --fsync always")
    first, home = cluster.nodes[:2]
    here, far, other = map(cluster.tag, cluster.nodes[:3])
    check_large_replies(cluster, far, other, here)
    check_keys(first.call, here, far, other)
    check_transactions(first.call, cluster.nodes[2].call, here, far, other)
    check_listeners(cluster, here, far)
    check_broadcast(cluster, here, far)

    def rounds():
        return sum(int(info(node, "placement")["a2_quorum_rounds"]) for node in cluster.nodes)

    before = rounds()
    assert pipeline(first.call, *(f"INCR p{n}" for n in range(320))) == [1] * 320
    print("rounds for 320 pipelined writes:", rounds() - before)
    assert rounds() - before < 80

    holders = {node for node in cluster.nodes if home.call("CLUSTER KEYSLOT " + far) // 64 in holdings(node)}
    (origin,) = set(cluster.nodes) - holders
    for client in origin.call, home.call:
        cluster.settle()
        assert client(f"SET {far}r 1") == b"OK" and home.call("CONFIG SET strong-timeout 1000") == b"OK"
        # The writes pass their catch-up, and then wait for the pause.
        admin = Client(home.port)
        assert admin("CLIENT PAUSE 60000 WRITE") == b"OK"
        lines = [f"GET {far}r", f"INCR {far}doubted", f"GET {far}r", f"INCR {far}doubted", "PING"]
        client.wire.send_packed_command(client.wire.pack_commands([line.split() for line in lines]))
        until(lambda: b"flags=b" in admin("CLIENT LIST"))
        for node in holders - {home}:
            pause(node.process)
        assert admin("CLIENT UNPAUSE") == b"OK"
        replies = [client.read() for _ in lines]
        assert [reply[:9] for reply in replies] == [b"1", "UNCERTAIN", b"1", "UNCERTAIN", b"PONG"], replies
        assert client(f"INCR {far}doubted").startswith("NOQUORUM") and admin("CONFIG SET strong-timeout 5000") == b"OK"
        for node in holders - {home}:
            node.process.send_signal(signal.SIGCONT)
    patiently(lambda: first.call(f"GET {far}doubted") == b"4")


def regional_quorum():
    nodes = [Node("--copies 1 --region eu")]
    for number, region in (2, "eu"), (3, "us"):
        nodes.append(Node(f"--copies 1 --region {region} --peer 127.0.0.1:{nodes[0].peer_port}", number))
    first, home, distant = nodes
    patiently(lambda: all(map(is_placed, nodes)) and len(holdings(first)) + len(holdings(home)) == 257)
    key = next(f"k{n}" for n in range(999) if first.call(f"CLUSTER KEYSLOT k{n}") // 64 not in holdings(first))
    client = Client(first.port)
    assert client("A2.CONSISTENCY QUORUM") == b"OK"
    until(lambda: client(f"SET {key} 1") == b"OK")
    until(lambda: distant.call(f"GET {key}") == b"1")
    home.process.kill()
    home.process.wait()
    until(lambda: first.call(f"GET {key}") == b"1")
    # Each loop notices the loss by itself. A read is then sent again, while a write on the dying link would be UNCERTAIN.
    replies = [client(f"GET {key}"), *pipeline(client, f"GET {key}", f"SET {key} 2")]
    assert [reply[:8] for reply in replies] == ["NOQUORUM"] * 3, replies
    assert distant.call(f"GET {key}") == b"1"


def stopped_home():
    cluster = SpreadCluster(2, "--copies 2")
    first, home = cluster.nodes
    key = cluster.tag(home)
    assert pipeline(first.call, f"INCR {key}", "WAIT 1 0") == [1, 1]
    # The first node sees the end of the link only after the next write.
    assert first.call("A2.LINK 2 DELAY 500") == b"OK"
    home.process.terminate()
    assert home.process.wait() == 0
    assert (reply := first.call(f"INCR {key}")) == 2, reply


def stopped_home_with_lag():
    """The next home lacks the last write for longer than one handover waits."""
    cluster = SpreadCluster(3, "--copies 2")
    first, home, other = cluster.nodes
    places = homes(first)
    keys = [key for key in map("k{}".format, range(60)) if places[first.call("CLUSTER KEYSLOT " + key) // 64 * 64] == home.port]
    assert other.call("A2.LINK 2 DELAY 2500") == b"OK"
    other.logs("A2.LINK delays")
    assert pipeline(first.call, *(f"SET {key} new" for key in keys)) == [b"OK"] * len(keys)
    home.process.terminate()
    while home.process.poll() is None:
        assert first.call("MGET", *keys) == [b"new"] * len(keys)


def restarts():
    """Writes that wait for a home's disk or quorum when it is stopped get their replies, and run once."""
    cluster = SpreadCluster(3, "--copies 3 --fsync always")
    first, is_over, replies = cluster.nodes[0], threading.Event(), {}
    for node, delay in (2, 5), (3, 20):
        assert first.call(f"A2.LINK {node} DELAY {delay}") == b"OK"

    def increment(key, consistency):
        client, replies[key] = Client(first.port), []
        client(f"A2.CONSISTENCY {consistency}")
        while not is_over.is_set():
            replies[key].append(client(f"INCR {key}"))

    writers = [threading.Thread(target=increment, args=(f"{cluster.tag(home)}{n}", consistency), daemon=True)
               for home in cluster.nodes[1:] for n, consistency in enumerate(["LOCAL", "QUORUM"] * 2)]
    for writer in writers:
        writer.start()
    for home in cluster.nodes[1:] * 4:
        until(lambda: int(info(home, "everything")["a2_hosted_requests"]) > 50)
        home.process.terminate()
        assert home.process.wait() == 0
        home.start()
        cluster.settle()
    is_over.set()
    for writer in writers:
        writer.join()
    errors = [(key, reply) for key, seen in replies.items() for reply in seen if not isinstance(reply, int)]
    assert not errors, errors
    for key, seen in replies.items():
        assert seen == list(range(1, len(seen) + 1)), key


def frozen():
    cluster = SpreadCluster(3, "--copies 2")
    first, home = cluster.nodes[:2]
    far, writer = cluster.tag(home), Client(first.port)
    assert pipeline(first.call, f"SET {far}k 1", "WAIT 1 0") == [b"OK", 1]
    pause(home.process)
    start = time.monotonic()
    writer.send(f"INCR {far}n")
    assert first.call(f"GET {far}k") == b"1" and writer.read().startswith("UNCERTAIN")
    print(f"a frozen home held its requests for {time.monotonic() - start:.1f} s")
    assert "no data for" in open("log1").read() and time.monotonic() - start < 9
    home.process.send_signal(signal.SIGCONT)
    cluster.settle()


def becoming_spread():
    cluster = Cluster(2, "--ephemeral", peers="earlier")
    first, home = cluster.nodes
    tracker, invalidation = broadcast_client(first)
    assert [node.call("CONFIG SET copies 1") for node in cluster.nodes] == [b"OK"] * 2
    patiently(lambda: all(map(is_placed, cluster.nodes)) and home.port in homes(first).values() and homes(first) == homes(home))
    key = SpreadCluster.tag(cluster, home)
    # The read follows the subscription on the same link.
    assert tracker(f"GET {key}") is None and home.call(f"SET {key} 1") == b"OK"
    assert invalidation() is None
    until(lambda: invalidation() == [key.encode()])


def release_during_pipeline():
    """The keys of a pipeline leave their keyspace after its first replies."""
    node = Node()
    assert node.call("A2.KEYSPACE CREATE v PREFIX v:") == b"OK"
    size = node.call("SETRANGE v:large 4200000 x")
    client = Client(node.port)
    client.wire.send_packed_command([b"GET v:large\r\n" * 16 + b"INCR v:count\r\n"])
    assert len(client.read()) == size
    assert node.call("A2.KEYSPACE RELEASE v") == b"OK"
    for _ in range(15):
        assert len(client.read()) == size
    assert client.read() == 1


def replay(node, requests, is_pipelined):
    assert node.call("FLUSHALL") == b"OK" and node.call("SCRIPT FLUSH") == b"OK"
    with socket.create_connection(("127.0.0.1", node.port), timeout=40) as wire, wire.makefile("rb") as stream:
        for group in [requests] if is_pipelined else [[request] for request in requests]:
            wire.sendall(b"".join(map(record.encoded, group)))
            yield from (record.shown(record.read_reply(stream)) for _ in group)


def conversations():
    for name in sorted(name for name in os.listdir(TRANSCRIPTS) if name.endswith(".txt") and name not in TRANSCRIPTS_OF_ONE_NODE):
        with open(os.path.join(TRANSCRIPTS, name)) as file:
            yield name, [line.partition(" => ")[0] for line in file.read().splitlines() if line and line[0] != "#"]


def transcripts():
    """All keys get one hash tag, which replies may repeat, so a node that runs the commands itself gives the expected
    replies. For spread data that is the home, whose stream IDs and rules for scripts differ from a single node's."""
    spread = SpreadCluster(2, "--ephemeral --copies 1")
    tag = spread.tag(spread.nodes[1])
    local = Node("--ephemeral", 3)
    owner = Node("", 4)
    asked = Node(f"--peer 127.0.0.1:{owner.peer_port}", 5)
    until(lambda: asked.call("A2.READY") == b"OK")
    until(lambda: owner.call("A2.KEYSPACE CREATE all PREFIX", "", "VOTERS", 4) == b"OK")
    until(lambda: asked.call("A2.KEYSPACE OF k") == b"all" and asked.call("GET k") is None)

    def tagged(request):
        name, *words = request.split()
        keys = local.call("COMMAND GETKEYS " + request)
        return " ".join([name] + [tag + word if isinstance(keys, list) and word.encode() in keys else word for word in words])

    differences = []
    for name, requests in conversations():
        requests = list(map(tagged, requests))
        in_one_keyspace = [request for request in requests if not re.match("MOVE |COPY .* DB ", request)]
        for place, node, reference, requests in ("forwarded", *spread.nodes, requests), ("strong", asked, local, in_one_keyspace):
            expected = list(replay(reference, requests, is_pipelined=False))
            for is_pipelined in False, True:
                differences += [f"{name}, {place}: {request} => {reply}, not {wanted}"
                                for reply, request, wanted in zip(replay(node, requests, is_pipelined), requests, expected)
                                if reply != wanted and request != "HELLO 3"]
    assert not differences, "\n".join(dict.fromkeys(differences))
    assert int(info(spread.nodes[0])["a2_forwarded_requests"]) > 1000
    for node in *spread.nodes, asked:
        threads = [open(path).read() for path in glob.glob(f"/proc/{node.process.pid}/task/*/comm")]
        assert ("a2-voting\n" in threads) == (node is asked), threads


def own_slots():
    """Without copies."""
    nodes = [Node("--cluster-enabled yes")]
    nodes += [Node(f"--cluster-enabled yes --peer 127.0.0.1:{nodes[0].peer_port}", number) for number in (2, 3)]
    until(lambda: nodes[0].call("MSET " + " ".join(f"k{n} 1" for n in range(300))) == b"OK")

    def totals():
        if any(len(set(homes(node).values())) != 3 or not isinstance(node.call("DBSIZE"), int) for node in nodes):
            return None
        return [sum(map(count, nodes)) for count in (lambda n: n.call("DBSIZE"), lambda n: len(n.call("KEYS *")), lambda n: len(scan(n.call)))]

    until(lambda: totals() == [300] * 3)


class Worker(threading.Thread):
    """Repeats a step, and raises its failure at the end."""

    def __init__(self, step):
        super().__init__(daemon=True)
        self.step, self.count, self.failure, self.is_running = step, 0, None, True
        self.start()

    def run(self):
        try:
            while self.is_running:
                self.step(self.count + 1)
                self.count += 1
                time.sleep(0.02)
        except BaseException as failure:
            self.failure = failure

    def end(self):
        self.is_running = False
        self.join()
        if self.failure:
            raise self.failure
        return self.count


def counting(node, name):
    """Each reply must show all earlier writes of the session."""
    client = Client(node.port)

    def step(count):
        replies = pipeline(client, *(f"INCR {name}{n}" for n in range(20)))
        assert replies == [count] * 20, (count, replies)

    return Worker(step)


def leave(cluster, node):
    node.call.send("A2.LEAVE")
    cluster.nodes.remove(node)
    patiently(lambda: all(node.port not in homes(other).values() for other in cluster.nodes))
    cluster.settle()


def durable_removal():
    stall_disk("STILL_DISK_WHILE")
    node, other = SpreadCluster(2, "--copies 2").nodes
    # The other node must not be the one that remembers.
    other.process.kill()

    def crash_after(line):
        write("still", "")
        node.call.send(line)
        # A node that replies early is killed before it can write.
        if not node.call.wire.can_read(0.5):
            os.remove("still")
        assert node.call.read() == b"OK"
        node.process.kill(), node.process.wait()
        os.remove(write("still", ""))
        node.start()

    crash_after("A2.LEAVE")
    node.logs("continues to leave")
    until(lambda: node.call("A2.PEERS"))
    crash_after("A2.EXPEL 2")
    until(lambda: "expelled" in str(node.call("A2.PEERS")))


def await_equal_digests(cluster):
    def are_equal():
        held = {node: holdings(node) for node in cluster.nodes}
        for partition in range(256):
            holders = [node for node in cluster.nodes if partition in held[node]]
            if len(holders) < 2 or len({str(node.call(f"A2.DIGEST {partition}")) for node in holders}) != 1:
                return False
        return True

    patiently(are_equal)


def holdings(node):
    """The partitions that are serving or confirmed."""
    return {partition for partition, phase in enumerate(info(node, "placement")["a2_partition_phases"]) if phase in "sc"}


def resizing():
    cluster = SpreadCluster(3, "--copies 2")
    targets = ",".join(f"127.0.0.1:{node.port}" for node in cluster.nodes[:2])
    bench = cleanup.enter_context(subprocess.Popen([BINARY, *f"bench converge --node {targets} --duration 120s --rate 100 -c 4 --drain-timeout 60s".split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
    cleanup.callback(bench.kill)
    workers = [counting(node, f"c{node.number}:") for node in cluster.nodes[:2]]
    waiter = Client(cluster.nodes[0].port)
    waiter.send("BLPOP waited 0")
    for _ in range(3):
        cluster.add()
    cluster.settle()
    for node in cluster.nodes[2], cluster.nodes[4]:
        leave(cluster, node)
    assert bench.poll() is None, "the load has ended before the moves"
    print("rounds of 20 exact increments:", [worker.end() for worker in workers])
    # WAIT also counts a holder that has yet to drop the partition.
    cluster.settle()
    assert pipeline(cluster.nodes[1].call, "RPUSH waited a", "WAIT 1 0") == [1, 1]
    assert waiter.read() == [b"waited", b"a"]
    report = bench.communicate()[0]
    print(report)
    assert bench.returncode == 0
    await_equal_digests(cluster)


def failures():
    cluster = SpreadCluster(4, "--copies 2 --replace-after 5 --fsync always")
    first, client, acknowledged, errors = cluster.nodes[0], Client(cluster.nodes[0].port), [0] * 40, []

    def step(_):
        replies = pipeline(client, *(f"INCR f{n}" for n in range(40)))
        for n, reply in enumerate(replies):
            if isinstance(reply, int):
                acknowledged[n] += 1
            else:
                assert reply.startswith(("UNCERTAIN", "CLUSTERDOWN")), reply
                errors.append((n, time.monotonic()))

    def copies():
        held = list(map(holdings, cluster.nodes))
        return min(sum(partition in one for one in held) for partition in range(256))

    worker = Worker(step)
    killed = cluster.nodes.pop(1)
    killed.process.kill()
    killed.process.wait()
    start = time.monotonic()
    patiently(lambda: copies() >= 2)
    print(f"substituted after {time.monotonic() - start:.0f} s; {len(errors)} errors, the last after {max([start] + [when for _, when in errors]) - start:.1f} s")
    killed.start()
    cluster.nodes.append(killed)
    cluster.settle()
    worker.end()
    await_equal_digests(cluster)
    values = first.call("MGET " + " ".join(f"f{n}" for n in range(40)))
    for n, value in enumerate(values):
        assert acknowledged[n] <= int(value) <= acknowledged[n] + sum(key == n for key, _ in errors), n

    replaced = cluster.nodes.pop(1)
    replaced.process.kill()
    replaced.process.wait()
    subprocess.run(["rm", "-r", f"data{replaced.number}"], check=True)
    cluster.add(replaced.number)
    cluster.settle()
    await_equal_digests(cluster)
    assert cluster.nodes[-1].call("MGET " + " ".join(f"f{n}" for n in range(40))) == values


def cluster_clients():
    import glide_sync as glide
    cluster = SpreadCluster(3, "--copies 2 --redirect yes --cluster-enabled yes")
    port = cluster.nodes[0].port
    python = redis.RedisCluster("127.0.0.1", port, socket_timeout=40)
    valkey = glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration([glide.NodeAddress("127.0.0.1", port)], request_timeout=40000, advanced_config=glide.AdvancedGlideClusterClientConfiguration(connection_timeout=40000)))

    def incrementing(client, name):
        def step(count):
            replies = [client.incr(f"{name}{n}") for n in range(10)]
            assert replies == [count] * 10, (name, count, replies)
        return Worker(step)

    def benchmark(_):
        ran = subprocess.run(f"redis-benchmark --cluster -p {port} -t set,get,incr -n 600 -c 6 -r 1000 -q".split(), capture_output=True, text=True, timeout=120)
        assert ran.returncode == 0 and ran.stdout.count("requests per second") == 3, (ran.stdout[-600:], ran.stderr[-600:])

    workers = [incrementing(python, "p"), incrementing(valkey, "v")]
    for _ in range(2):
        cluster.add()
    cluster.settle()
    # redis-benchmark follows slots only to the masters that it knew at its start.
    workers.append(Worker(benchmark))
    lighter = cluster.nodes[1]
    assert lighter.call("CONFIG SET weight 30") == b"OK"
    patiently(lambda: list(homes(lighter).values()).count(lighter.port) < 45 and all(map(is_placed, cluster.nodes)))
    rounds = workers[-1].count
    patiently(lambda: workers[-1].failure or workers[-1].count > rounds + 1)
    print("rounds of redis-py, GLIDE and redis-benchmark:", [worker.end() for worker in workers])
    print("MOVED replies:", [info(node, "errorstats").get("errorstat_MOVED") for node in cluster.nodes])
    python = redis.RedisCluster("127.0.0.1", port, socket_timeout=40)
    assert sorted(python.scan_iter("p?")) == [b"p%d" % n for n in range(10)]
    assert len(valkey.mget([f"v{n}" for n in range(10)])) == 10


if __name__ == "__main__":
    run(globals())
