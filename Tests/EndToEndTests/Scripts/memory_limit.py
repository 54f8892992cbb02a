"""Checks that full nodes never pass memory-limit: memory_limit.py BINARY evicting|refusing|uploads|large_sets|freed|subscribers|restart.

In the first two, three nodes take unpaced writes of all types with drifting sizes, and have slow readers, scripts, an index and a strong
keyspace. They go through a snapshot, a backup, kill -9, a network partition, a member's absence and a join. A few keys of
every size stay hot, so that eviction alone empties no span. A2_SECONDS sets the length of the run."""
import collections, contextlib, itertools, os, pathlib, random, re, socket, threading, time
import redis
from nodes import Client, Cluster, Node, Process, SECONDS, info, run, until

seconds = SECONDS or 1200
LIMIT_MB = 1024
FLAGS = f"--memory-limit {LIMIT_MB}mb --maxmemory 75% --enable-debug-command yes --snapshot-keep 1 --snapshot-keep-hours 0"
SIZES = [300, 900, 2500, 120, 6000, 500, 20000, 1400, 200, 11000, 3800, 700]
WRITE = """local name, size = KEYS[1], tonumber(ARGV[1])
local value, pairs = string.rep('v', size), {}
for n = 1, ARGV[2] do pairs[2 * n - 1], pairs[2 * n] = n, n .. string.rep('e', size / 4) end
for n = 1, 4 do redis.call('SET', name .. n, value, 'EX', 30 * n * n) end
redis.call('SET', name, value)
redis.call('HSET', 'indexed' .. name, 'title', 'word' .. size .. ' group' .. ARGV[3], unpack(pairs))
redis.call('SADD', name .. 's', unpack(pairs))
redis.call('ZADD', name .. 'z', unpack(pairs))
redis.call('RPUSH', name .. 'l', unpack(pairs))
redis.call('XADD', name .. 'x', '*', 'f', value)
if ARGV[3] == '0' then
    redis.call('INCR', name .. 'n')
    redis.call('PFADD', name .. 'p', name)
    redis.call('SETBIT', name .. 'b', size, 1)
end"""


def megabytes(node, field):
    return int(re.search(field + r":\s+(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) >> 10


def batch(first, size):
    """Writes 50 groups of keys, and deletes 25 earlier ones, so that a node without eviction keeps changing too."""
    commands = []
    for number in range(first, first + 50):
        commands.append(("EVAL", WRITE, 1, f"{{{number}}}", size + number * 7 % (size // 4), 4 if number % 200 else 200, number % 10))
    former = random.randrange(max(first - 200_000, 0), first + 1)
    for number in range(former, former + 25):
        commands.append(("DEL", f"indexed{{{number}}}", *(f"{{{number}}}{suffix}" for suffix in ("", *"szlxnpb"))))
    hot = range(1 + first // 50 % 200 * 100, first, 20_000)
    commands.append(("TOUCH", "none", *(f"{{{number}}}{suffix}" for number in hot for suffix in ("", "l"))))
    return commands + [("FT.SEARCH", "titles", "group1", "LIMIT", 0, 1)] * (first % 5000 == 0)


def strong_batch(first, size):
    return [("SET", f"strong:{number % 2000}", "s" * size) for number in range(first, first + 50)]


class Load:
    def __init__(self):
        self.start = time.monotonic()
        self.firsts = itertools.count(0, 50)
        self.outcomes = collections.Counter()
        self.readers = []

    @property
    def share(self):
        return (time.monotonic() - self.start) / seconds

    def write(self, node, make):
        while self.share < 1:
            client = Client(node.port)
            with contextlib.suppress(redis.RedisError, OSError, AttributeError):
                while self.share < 1:
                    commands = make(next(self.firsts), SIZES[int(self.share * len(SIZES)) % len(SIZES)])
                    client.wire.send_packed_command(client.wire.pack_commands(commands))
                    for _ in commands:
                        reply = client.read()
                        self.outcomes[f"{make.__name__}: {reply[:24] if isinstance(reply, str) else 'done'}"] += 1
                        if reply == "closed":
                            raise ConnectionError
            time.sleep(0.5)

    def read_slowly(self, node):
        """Asks for 300 MB, and reads none of it."""
        for reader in exchange(self.readers, []):
            reader.close()
        for _ in range(30):
            self.readers.append(socket.create_connection(("127.0.0.1", node.port)))
            self.readers[-1].sendall(b"EVAL \"return string.rep('r', 100000)\" 0\r\n" * 100)


def exchange(items, new):
    former, items[:] = items[:], new
    return former


def check(policy):
    cluster = Cluster(3, f"{FLAGS} --maxmemory-policy {policy}", peers="earlier", is_plain=True)
    cluster.peers = "first"
    first, second, third = cluster.nodes
    assert first.call("FT.CREATE titles PREFIX 1 indexed SCHEMA title TEXT") == b"OK"
    until(lambda: first.call("A2.KEYSPACE CREATE strong PREFIX strong:") == b"OK")
    peaks, stopped, load = {}, set(), Load()

    def note_peaks():
        running = [node for node in cluster.nodes if node not in stopped]
        for node in running:
            assert node.process.poll() is None, f"node {node.number} has ended"
            peaks[node.number] = max(peaks.get(node.number, 0), megabytes(node, "VmHWM"))
        used = int(info(first, "memory")["used_memory"]) >> 20
        print(f"{load.share * seconds:.0f} s: used {used}, resident", [megabytes(node, "VmRSS") for node in running], "peaks", peaks, flush=True)

    def end(node, how):
        note_peaks()
        stopped.add(node)
        how(node)

    def begin(node):
        Process.start(node)
        stopped.remove(node)

    def link(state):
        for node, other in (first, third), (second, third), (third, first), (third, second):
            until(lambda: Client(node.port)(f"A2.LINK {other.number} {state}") == b"OK", 300, 0.5)

    events = [
        (0.20, lambda: [node.call("BGSAVE") for node in cluster.nodes]),
        (0.26, lambda: first.call("CONFIG SET backup-to", os.path.abspath("backups"))),
        (0.34, lambda: first.call("CONFIG SET backup-to", "")),
        (0.35, lambda: (end(second, Node.kill), begin(second))),
        (0.48, lambda: link("BLOCK")), (0.54, lambda: link("UP")),
        (0.64, lambda: end(third, Node.stop)), (0.72, lambda: begin(third)), (0.82, cluster.add)]
    events += [(part / 24, note_peaks) for part in range(1, 25)] + [(part / 7, lambda: load.read_slowly(first)) for part in range(1, 7)]
    for node, make in [(node, batch) for node in cluster.nodes] + [(first, strong_batch)]:
        threading.Thread(target=load.write, args=(node, make), daemon=True).start()
    for share, event in sorted(events, key=lambda event: event[0]):
        time.sleep(max(share - load.share, 0) * seconds)
        event()
    print(load.outcomes.most_common())
    evicted = int(info(first, "stats")["evicted_keys"])
    assert evicted > 0 or any("maxmemory" in text or "not allowed" in text for text in load.outcomes), "the nodes were never full"
    assert max(peaks.values()) <= LIMIT_MB, peaks


def evicting():
    check("allkeys-lru")


def refusing():
    check("noeviction")


def small_node(flags="--ephemeral"):
    return Node(f"--memory-limit 256mb --threads 1 {flags}", is_plain=True)


def uploads():
    """300 clients send 600 KB each at once. All get their reply, although one of them stalls in its request."""
    node = small_node()
    # This leaves the clients their minimum of 32 MB.
    for number in range(110):
        assert node.call("SETRANGE", f"data:{number}", 10**6, "x") == 10**6 + 1
    before, replies, barrier = megabytes(node, "VmHWM"), [], threading.Barrier(300)
    request = b"*2\r\n$6\r\nEXISTS\r\n$600000\r\n" + b"k" * 600_000 + b"\r\n"
    stalled = socket.create_connection(("127.0.0.1", node.port))
    stalled.sendall(request[:-10])

    def upload():
        with socket.create_connection(("127.0.0.1", node.port), 100) as wire:
            barrier.wait()
            wire.sendall(request)
            replies.append(wire.recv(100))

    threads = [threading.Thread(target=upload) for _ in range(300)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert replies == [b":0\r\n"] * 300, collections.Counter(replies)
    assert megabytes(node, "VmHWM") - before < 64, (before, megabytes(node, "VmHWM"))


def large_sets():
    """A full cache takes every one of many parallel SETs of 5 MB."""
    node = Node("--memory-limit 256mb --maxmemory-policy allkeys-lru", is_plain=True)
    for number in range(400):
        assert node.call("SETRANGE", f"data:{number}", 500_000, "x") == 500_001
    replies = []

    def upload(writer):
        client = Client(node.port)
        replies.extend(client("SET", f"large:{writer}:{number}", b"v" * (5 << 20)) for number in range(15))

    threads = [threading.Thread(target=upload, args=(writer,)) for writer in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert replies == [b"OK"] * 90, collections.Counter(replies)
    assert megabytes(node, "VmHWM") <= 256, megabytes(node, "VmHWM")


def freed():
    """A small node returns the memory of large values as it deletes them, without waiting for a trim of its heap."""
    node = small_node()
    for _ in range(3):
        for number in range(80):
            assert node.call("SETRANGE", f"data:{number}", 10**6, "x") == 10**6 + 1
        before = megabytes(node, "RssAnon")
        # The values that stay keep the heap from shrinking at its end.
        assert node.call("DEL", *(f"data:{number}" for number in range(0, 80, 2))) == 40
        assert before - megabytes(node, "RssAnon") >= 30, (before, megabytes(node, "RssAnon"))


def subscribers():
    """A burst of 80 MB to 800 subscribers arrives whole, and is never in memory at once."""
    node = small_node()
    wires = [socket.create_connection(("127.0.0.1", node.port), 100) for _ in range(800)]
    for wire in wires:
        wire.sendall(b"SUBSCRIBE news\r\n")
        assert wire.recv(100).endswith(b":1\r\n")
    before, messages = megabytes(node, "VmHWM"), [b"%01000d" % number for number in range(100)]
    node.call.wire.send_packed_command(node.call.wire.pack_commands([("PUBLISH", "news", message) for message in messages]))
    expected = b"".join(b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1000\r\n%s\r\n" % message for message in messages)
    for wire in wires:
        assert wire.makefile("rb").read(len(expected)) == expected
    assert megabytes(node, "VmHWM") - before < 48, (before, megabytes(node, "VmHWM"))


def restart():
    """The snapshot has one large partition. The log deletes its keys, and fills the other partitions."""
    node = small_node("--snapshot-after-bytes 10gb")
    for command in "SETRANGE {{z}}{} 3999 x", "SAVE", "DEL {{z}}{}", "SETRANGE {} 3999 x":
        for first in range(0, 30_000, 500) if command != "SAVE" else [0]:
            lines = [command.format(number).split() for number in range(first, first + (500 if command != "SAVE" else 1))]
            node.call.wire.send_packed_command(node.call.wire.pack_commands(lines))
            assert not any(isinstance(node.call.read(), str) for _ in lines), command
    node.stop()
    node.start(120)
    assert node.call("DBSIZE") == 30_000 and megabytes(node, "VmHWM") <= 256, megabytes(node, "VmHWM")


run(globals())
