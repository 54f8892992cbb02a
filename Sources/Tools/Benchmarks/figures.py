#!/usr/bin/python3 -B
"""Measures a2 against Valkey, Redis and etcd, and rewrites Sources/Tools/Benchmarks/Figures.md.

    Sources/Tools/Benchmarks/figures.py A2 VALKEY_SERVER REDIS_SERVER [--table sizing|threads|deployed|cpu|memory|strong|spread|tier|search] [--only TEXT] [--rounds N]

Needs a release build, redis-py, redis-benchmark, etcd and kvrocks in PATH, 8 GB of memory and an idle Linux machine. Takes about fifteen
minutes on two cores.
"""
import argparse, concurrent.futures, contextlib, ctypes, itertools, os, pathlib, random, re, select, socket, statistics
import struct, subprocess, sys, tempfile, textwrap, threading, time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Tests/EndToEndTests/Scripts"))
from nodes import Cluster, Process, free_port, stall_disk, until

PIPELINE, CONNECTIONS, REQUESTS = 16, 50, 160_000


def encode(*words):
    words = [str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


class Server(Process):
    """Is asked through a bare socket, which keeps the client's cost out of the measurements."""

    def __init__(self, scope, program, *flags):
        self.port = free_port(scope)
        folder = scope.enter_context(tempfile.TemporaryDirectory())
        super().__init__([*flags, "--port", self.port], f"{folder}/log", command=[program], scope=scope, cwd=folder)
        self.wait_for(self.try_connecting)

    def try_connecting(self):
        with contextlib.suppress(OSError):
            self.connection = self.connect()
            return True

    def connect(self):
        connection = socket.create_connection(("127.0.0.1", self.port), 120)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def send(self, commands, may_fail=False):
        """Returns the replies as bytes."""
        self.connection.sendall(commands + encode("ECHO", "done"))
        replies, end = b"\n", b"$4\r\ndone\r\n"
        while not replies.endswith(end):
            replies += self.connection.recv(1 << 20) or sys.exit("a server has closed the connection")
        if b"\n-" in replies and not may_fail:
            sys.exit(replies[replies.index(b"\n-") + 1:].splitlines()[0].decode())
        return replies[1:-len(end)]

    def info(self, field):
        return re.search(rf"^{field}:(.*)\r", self.send(encode("INFO", "everything")).decode(), re.M)[1]

    @property
    def cpu_microseconds(self):
        total, tasks = 0, f"/proc/{self.process.pid}/task"
        for thread in os.listdir(tasks):
            with contextlib.suppress(OSError), open(f"{tasks}/{thread}/schedstat") as file:
                total += int(file.read().split()[0])
        return total / 1000

    @property
    def resident_bytes(self):
        with open(f"/proc/{self.process.pid}/smaps_rollup") as file:
            return next(int(line.split()[1]) * 1024 for line in file if line.startswith("Rss:"))


def start_a2(scope, *options):
    return Server(scope, arguments.a2, "serve", "--ephemeral", "--threads", 1, *options)


def start_nodes(scope, count, *options):
    """In the options, {number} stands for that of the node."""
    def measured(flags, number, peer_port):
        own = [str(option).format(number=number) for option in options]
        return Server(scope, arguments.a2, "serve", "--node-id", number, "--peer-port", peer_port, *flags.split(), *own)

    return Cluster(count, "--threads 1", peers="all", make_node=measured).nodes


def start_pair(scope, *options):
    nodes = start_nodes(scope, 2, "--ephemeral", *options)
    for _ in range(600):
        if nodes[0].send(encode("SET", "warm", 1) + encode("WAIT", 1, 100), may_fail=True) == b"+OK\r\n:1\r\n":
            return nodes
        time.sleep(0.1)
    sys.exit("two nodes did not link")


def start_rivals(scope):
    return [Server(scope, program, "--save", "") for program in (arguments.valkey, arguments.redis)]


def start_cluster(scope, count, *options):
    """Returns when all nodes are linked, and no partition is moving."""
    nodes = start_nodes(scope, count, *options)
    patiently(lambda: all(node.send(encode("A2.READY"), may_fail=True) == b"+OK\r\n" for node in nodes))
    patiently(lambda: all(node.send(encode("A2.PEERS")).startswith(b"*%d\r" % (count - 1)) for node in nodes))
    await_plan(nodes)
    return nodes


def await_plan(nodes):
    # A node reviews its plan ten times a second.
    time.sleep(1)
    patiently(lambda: all(node.info("a2_plan_pending") == node.info("a2_moves") == "0" for node in nodes))


def patiently(condition, pause_seconds=0.1):
    until(condition, seconds=300, pause_seconds=pause_seconds)


def output(*argv):
    return subprocess.run(list(map(str, argv)), capture_output=True, text=True, check=True).stdout


def print_text(text):
    print(textwrap.fill(" ".join(text.split()), 120, break_on_hyphens=False), end="\n\n")


# The rows in which a rival is better by more than the noise.
losses = []


def note_ratio(name, ratio, unit):
    if ratio > 1.05:
        losses.append(f"{name}: {ratio:.2f} times {unit}")


def print_row(*cells):
    print("|", " | ".join(cells), "|", flush=True)


def print_head(*titles):
    print_row(*titles)
    print("|---" * len(titles) + "|")


# MARK: CPU. A load takes a server, and returns the number of requests that it has made.


def benchmark(*words, requests=REQUESTS, keys=100_000, pipeline=PIPELINE):
    def load(server):
        options = ["-p", server.port, "-c", CONNECTIONS, "-P", pipeline, "-n", requests, "-r", keys, "-q", *words]
        subprocess.run(["redis-benchmark", *map(str, options)], capture_output=True, check=True)
        return requests
    return load


def transactions(server):
    """redis-benchmark cannot repeat several commands. Five transactions are nearly one pipeline."""
    numbers = random.Random(1)
    batches = [b"".join(encode("MULTI") + encode("INCR", f"counter:{numbers.randrange(100_000):012}") + encode("EXEC")
                        for _ in range(5)) for _ in range(CONNECTIONS * 150)]
    with contextlib.ExitStack() as scope:
        connections = [scope.enter_context(server.connect()) for _ in range(CONNECTIONS)]
        for first in range(0, len(batches), CONNECTIONS):
            for connection, batch in zip(connections, batches[first:first + CONNECTIONS]):
                connection.sendall(batch)
            for connection in connections:
                lines = 0
                while lines < 5 * 4:
                    lines += (connection.recv(4096) or sys.exit("a server has closed the connection")).count(b"\n")
    return 5 * len(batches)


def flush(server):
    server.send(encode("FLUSHALL", "SYNC"))
    # a2 frees a large collection after its reply.
    time.sleep(0.1)


def fields(number):
    return [(f"field{index}", f"value-{number + index:08}") for index in range(8)]


def flat(pairs):
    return [word for pair in pairs for word in pair]


def fill_hashes(server):
    for first in range(0, 100_000, 1000):
        server.send(b"".join(encode("HSET", f"s:{key:012}", *flat(fields(0))) for key in range(first, first + 1000)))


def cpu_tests():
    """Yields the name, the preparation of the test, that of each round, and the load."""
    for test in "ping_inline", "ping_mbulk":
        yield test.upper(), None, None, benchmark("-t", test)
    strings = benchmark("-t", "set,incr", requests=3 * REQUESTS, pipeline=64)
    for test in "set", "get", "incr":
        yield test.upper(), strings if test == "set" else None, None, benchmark("-t", test)
    yield "MSET of 10", None, None, benchmark("-t", "mset", requests=REQUESTS // 5)
    yield "MULTI INCR EXEC", None, None, transactions
    for test in "lpush", "rpush", "sadd", "hset", "zadd":
        yield test.upper(), None, flush, benchmark("-t", test)
    yield "XADD", None, flush, benchmark("XADD", "mystream", "*", "myfield", "xxx")
    # Four fifths of the members that are added are distinct, so a set does not run empty either.
    for test, opposite in ("lpop", "lpush"), ("rpop", "rpush"), ("spop", "sadd"), ("zpopmin", "zadd"):
        fill = benchmark("-t", opposite, requests=REQUESTS * 3 // 4, keys=2 * REQUESTS, pipeline=64)
        yield test.upper(), flush, fill, benchmark("-t", test, requests=REQUESTS // 2)
    for count in 100, 300, 500, 600:
        load = benchmark("LRANGE", "items", 0, count - 1, requests=REQUESTS * 10 // count)
        yield f"LRANGE of {count}", lambda server: server.send(encode("RPUSH", "items", *["xxx"] * 1000)), None, load
    load = benchmark("HSET", "s:__rand_int__", "field3", "value-00000009")
    yield "HSET, 100,000 small hashes", fill_hashes, None, load
    yield "HGETALL, 100,000 small hashes", None, None, benchmark("HGETALL", "s:__rand_int__", requests=REQUESTS // 4)


def measure(load, *servers):
    """Runs the load on the first server, and returns the CPU time per request of each."""
    before = [server.cpu_microseconds for server in servers]
    requests = load(servers[0])
    if len(servers) > 1:
        servers[0].send(encode("SET", "warm", 1) + encode("WAIT", 1, 0))
    return [(server.cpu_microseconds - start) / requests for server, start in zip(servers, before)]


def print_times(name, rounds):
    """The machine's speed drifts, so the ratio is taken within each round."""
    ratio = statistics.median(ours / min(theirs) for ours, *theirs in rounds)
    print_row(name, *(f"{statistics.median(times):.2f}" for times in zip(*rounds)), f"{ratio:.2f}")
    note_ratio(name, ratio, "the CPU of the faster rival")


def cpu_table():
    print_text(f"""All three have one thread and no files. The load is redis-benchmark's, with {CONNECTIONS} clients at
        pipeline {PIPELINE}. The times are medians of {arguments.rounds} rounds and include the kernel's, which bounds the
        ratios of the cheapest commands. The goal is 0.8. The last two rows compare with a rival that has no replica.""")
    print_head("µs of CPU per request", "a2", "Valkey", "Redis", "a2 / the faster")
    with contextlib.ExitStack() as scope:
        servers = [start_a2(scope), *start_rivals(scope)]
        for name, prepare, prepare_round, load in cpu_tests():
            for server in servers if prepare else []:
                prepare(server)
            if arguments.only not in name:
                continue
            rounds = [[] for _ in range(arguments.rounds)]
            for times, server in itertools.product(rounds, servers):
                if prepare_round:
                    prepare_round(server)
                times += measure(load, server)
            print_times(name, rounds)
        if arguments.only not in "INCR with a peer":
            return
        pair, load = start_pair(scope), benchmark("-t", "incr")
        rounds = [measure(load, *pair) + [measure(load, rival)[0] for rival in servers[1:]]
                  for _ in range(arguments.rounds + 1)][1:]
        print_times("INCR with a peer: the writing node", [[times[0], *times[2:]] for times in rounds])
        print_times("INCR with a peer: the other node", [times[1:] for times in rounds])


# MARK: As deployed. A request is one action of an application. Only a read replies with a bulk string.

PACED_REQUESTS_PER_SECOND = 5000


def document(size):
    """Text that compresses about as well as JSON."""
    return "".join(f'"item{random.randrange(50)}":{random.randrange(10 ** 6)},' for _ in range(size // 10))[:size]


def key_among(count):
    return f"key:{random.randrange(count)}"


ACTIONS = {
    "cache: 300 bytes, a fifth writes":
        lambda: [("GET", key_among(5000)) if random.randrange(5) else ("SET", key_among(5000), document(300), "EX", 600)],
    "counter": lambda: [("INCR", key_among(100))],
    "session: HGET, HSET, EXPIRE":
        lambda: [("HGET", key := key_among(5000), "page"), ("HSET", key, "page", document(30), "step", 1), ("EXPIRE", key, 600)],
    "rate limiter: INCR, EXPIRE": lambda: [("INCR", key := key_among(5000)), ("EXPIRE", key, 600)],
    "queue: LPUSH, RPOP": lambda: [("LPUSH", "queue", document(200)), ("RPOP", "queue")],
    "leaderboard: ZINCRBY": lambda: [("ZINCRBY", "scores", 3, key_among(20_000))],
    "PFADD": lambda: [("PFADD", "seen", key_among(10 ** 9))],
    "SETBIT": lambda: [("SETBIT", "bits", random.randrange(10 ** 6), 1)],
    "HINCRBYFLOAT": lambda: [("HINCRBYFLOAT", key_among(100), "sum", 0.25)],
}
# These also run with clients in three regions.
REGIONAL_ACTIONS = ["session: HGET, HSET, EXPIRE", "rate limiter: INCR, EXPIRE", "SETBIT"]
REGION_DELAY_MILLISECONDS = 60


def start_regions(scope):
    nodes = start_cluster(scope, 3, "--data-dir", "data", "--region", "region-{number}", "--enable-debug-command", "yes")
    for here, there in itertools.permutations(range(len(nodes)), 2):
        nodes[here].send(encode("A2.LINK", there + 1, "DELAY", REGION_DELAY_MILLISECONDS))
    return nodes


def start_replicated_valkey(scope, *options):
    flags = ["--save", "", "--appendonly", "yes", "--repl-diskless-sync-delay", 0, *options]
    primary = Server(scope, arguments.valkey, *flags)
    replicas = [Server(scope, arguments.valkey, *flags, "--replicaof", "127.0.0.1", primary.port) for _ in range(2)]
    patiently(lambda: all(replica.info("master_link_status") == "up" for replica in replicas))
    return [primary, *replicas]


def deployed_cpu(nodes, writers, action, pipeline):
    """Six clients of the writers take turns. Without a pipeline they keep a fixed rate, at which the servers are mostly idle."""
    count = 2 * PACED_REQUESTS_PER_SECOND if pipeline == 1 else REQUESTS // 4
    work = [[encode(*words) for _ in range(pipeline) for words in action()] for _ in range(count // pipeline)]

    def load():
        start = time.monotonic()
        for first in range(0, len(work), len(clients)):
            turn = list(zip(clients, work[first:first + len(clients)]))
            for client, commands in turn:
                client.write(b"".join(commands))
                client.flush()
            for client in (client for client, commands in turn for _ in commands):
                line = client.readline()
                if line[:1] in b"-":
                    sys.exit(f"a request has failed: {line}")
                if line[:1] == b"$" and line[1:2] != b"-":
                    client.readline()
            if pipeline == 1:
                time.sleep(max(start + first / PACED_REQUESTS_PER_SECOND - time.monotonic(), 0))
        # WAIT would make a2 send smaller batches in the next round.
        for writer in writers:
            writer.send(encode("SET", f"end:{writer.port}", start))
        for writer, node in itertools.product(writers, nodes):
            patiently(lambda: str(start).encode() in node.send(encode("GET", f"end:{writer.port}")), 0.02)
        return count

    with contextlib.ExitStack() as scope:
        sockets = [scope.enter_context(writers[index % len(writers)].connect()) for index in range(6)]
        clients = [scope.enter_context(connection.makefile("rwb")) for connection in sockets]
        return total_cpu(load, nodes)


def deployed_table():
    print_text(f"""Three nodes of a2 against a Valkey primary with two replicas. In the first rows, a2's nodes are in three
        regions with a delay of {REGION_DELAY_MILLISECONDS} ms each way, and clients write the same keys on all of them, while
        Valkey's clients use its primary. In the others, clients write on one node of one region. All have one event loop and
        sync their logs every second. The figures are the CPU time of all three, including the kernel's, as medians of three
        rounds. At pipeline 1, {PACED_REQUESTS_PER_SECOND:,} requests arrive each second. The goal is 0.8.""")
    print_head("µs of CPU per request", "pipeline", "a2", "Valkey", "a2 / Valkey")
    workloads = [(f"3 regions: {name.split(':')[0]}", ACTIONS[name], True) for name in REGIONAL_ACTIONS]
    workloads += [(name, action, False) for name, action in ACTIONS.items()]
    for name, action, is_regional in (workload for workload in workloads if arguments.only in workload[0]):
        with contextlib.ExitStack() as scope:
            nodes = start_regions(scope) if is_regional else start_cluster(scope, 3, "--data-dir", "data")
            rivals = start_replicated_valkey(scope)
            sides = [(nodes, nodes if is_regional else nodes[:1]), (rivals, rivals[:1])]
            for pipeline in 1, PIPELINE:
                rounds = [[deployed_cpu(*side, action, pipeline) for side in sides] for _ in range(3)]
                ratio = statistics.median(ours / theirs for ours, theirs in rounds)
                print_row(name, str(pipeline), *(f"{statistics.median(times):.1f}" for times in zip(*rounds)), f"{ratio:.2f}")
                note_ratio(f"as deployed, {name} at pipeline {pipeline}", ratio, "Valkey's CPU")


# MARK: Memory. A shape takes the numbers of some keys, and yields their commands.


def label(key):
    """Eight bytes, with one of eight hash tags. All 256 partitions together would grow in steps as large as a shape."""
    return f"{{{key % 8}}}{key // 8:05}"


def whole(commands):
    return lambda keys: (command for key in keys for command in commands(key))


def grown(count, command):
    """Each element comes by its own command, to all keys in turn."""
    return lambda keys: (command(key, element) for element in range(count) for key in keys)


def large(command, element):
    return whole(lambda key: ((command, f"large{key}", *flat(map(element, range(first, first + 100))))
                              for first in range(0, 200_000, 100)))


def expiring(*command):
    return [command, ("EXPIRE", command[1], 9999)]


COUNTERS = whole(lambda key: expiring("INCR", f"rate:{label(key)}"))
HASHES = whole(lambda key: expiring("HSET", f"session:{label(key)}", *flat(fields(key))))
WORDS = whole(lambda key: [("SADD", f"tags:{label(key)}", *(f"tag-{key + index}" for index in range(5)))])
LISTS = whole(lambda key: [("RPUSH", f"feed:{label(key)}", *(f"item-{key + index:011}" for index in range(50)))])

# The name, the number of keys, the elements of a key if the figure is per element, and the commands.
SHAPES = [
    ("string of 100 bytes, TTL", 200_000, 1, whole(lambda key: [("SET", f"cache:{label(key)}", "x" * 100, "EX", 9999)])),
    ("counter, TTL", 600_000, 1, COUNTERS),
    ("hash of 8 fields, TTL", 80_000, 1, HASHES),
    ("set of 5 words", 160_000, 1, WORDS),
    ("set of 100 integers", 24_000, 1,
     whole(lambda key: [("SADD", f"friends:{label(key)}", *random.Random(key).sample(range(10_000_000), 100))])),
    ("sorted set of 20", 40_000, 1,
     whole(lambda key: [("ZADD", f"top:{label(key)}", *flat((key + index, f"user:{index:06}") for index in range(20)))])),
    ("list of 50", 20_000, 1, LISTS),
    ("grown: hash of 8 fields", 40_000, 1,
     grown(8, lambda key, index: ("HSET", f"session:{label(key)}", f"field{index}", f"value-{key + index:08}"))),
    ("grown: hash of 8 counters", 40_000, 1,
     grown(8, lambda key, index: ("HINCRBY", f"stats:{label(key)}", f"field{index}", 1000 + index))),
    ("grown: set of 5 words", 80_000, 1, grown(5, lambda key, index: ("SADD", f"tags:{label(key)}", f"tag-{key + index}"))),
    ("grown: set of 100 integers", 6000, 1,
     grown(100, lambda key, index: ("SADD", f"friends:{label(key)}", hash((key, index)) % 10_000_000))),
    ("grown: sorted set of 20", 20_000, 1,
     grown(20, lambda key, index: ("ZADD", f"top:{label(key)}", key + index, f"user:{index:06}"))),
    ("grown: list of 50", 10_000, 1,
     grown(50, lambda key, index: ("RPUSH", f"feed:{label(key)}", f"item-{key + index:011}"))),
    ("element of a list of 500,000", 1, 500_000,
     grown(500_000, lambda key, index: ("RPUSH", f"queue{key}", f"job-{index:012}"))),
    ("entry of a stream of 300,000", 1, 300_000,
     grown(300_000, lambda key, index: ("XADD", f"events{key}", "*", "type", "click", "user", index))),
    ("field of a hash of 200,000", 1, 200_000,
     large("HSET", lambda index: (f"field-{index:010}", f"value-{index:010}"))),
    ("member of a set of 200,000", 1, 200_000, large("SADD", lambda index: (f"member-{index:09}",))),
    ("member of a sorted set of 200,000", 1, 200_000,
     large("ZADD", lambda index: (index * 7919 % 1_000_003, f"member-{index:09}"))),
    ("peer away: counter, TTL", 600_000, 1, COUNTERS),
    ("peer away: hash of 8 fields, TTL", 80_000, 1, HASHES),
    ("peer away: set of 5 words", 160_000, 1, WORDS),
    ("peer away: list of 50", 20_000, 1, LISTS),
]


def batches(commands):
    batch, words = [], 0
    for command in commands:
        batch.append(encode(*command))
        words += len(command)
        if words >= 5000:
            yield b"".join(batch)
            batch, words = [], 0
    yield b"".join(batch)


def measure_shape(index):
    name, keys, elements, commands = SHAPES[index]
    with contextlib.ExitStack() as scope:
        node, peer = start_pair(scope, "--window-bytes", "8mb")
        servers, is_linked = [node, *start_rivals(scope)], not name.startswith("peer away")
        if not is_linked:
            peer.kill()

        def send(batch):
            # A peer that fell out of the backlog would need a state transfer, with memory of its own.
            for server in servers:
                server.send(batch + encode("WAIT", 1, 0) if server is node and is_linked else batch)

        def fill(numbers):
            for batch in batches(commands(numbers)):
                send(batch)
            # The writes settle meanwhile.
            time.sleep(4 if is_linked else 0.3)
            send(encode("MEMORY", "PURGE"))
            return [server.resident_bytes for server in servers]

        # The backlog, buffers and the first span of each size class belong to no key, so they are filled first.
        for _ in range(12):
            send(encode("SET", "warm", "x" * 10_000) * 100)
        first = max(keys // 8, 1)
        before, after = fill(range(first)), fill(range(first, first + keys))
        return [(end - start) / keys / elements for start, end in zip(before, after)]


def memory_table():
    print_text("""The growth of the process for each key or element, after MEMORY PURGE. a2 has a linked peer. A *grown*
        collection got each element by its own command. While the peer is away, a2 keeps what it needs to merge that
        peer's writes. The keys share eight partitions, which are then as full as in a node with 32 times the keys. Each
        of the 256 partitions also has a partly filled span, which the table leaves out.""")
    # PR_SET_THP_DISABLE, which the servers inherit. Huge pages would move the figures in steps of 2 MB.
    ctypes.CDLL(None).prctl(41, 1, 0, 0, 0)
    print_head("resident bytes", "a2", "Valkey", "Redis", "a2 / Valkey")
    chosen = [index for index, shape in enumerate(SHAPES) if arguments.only in shape[0]]
    # A shape mostly waits, so several run at once.
    with concurrent.futures.ProcessPoolExecutor(4) as pool:
        for index, sizes in zip(chosen, pool.map(measure_shape, chosen)):
            cells = [f"{size:,.1f}" if size < 100 else f"{size:,.0f}" for size in sizes]
            print_row(SHAPES[index][0], *cells, f"{sizes[0] / sizes[1]:.2f}")
            note_ratio(SHAPES[index][0], sizes[0] / sizes[1], "Valkey's memory")
    ctypes.CDLL(None).prctl(41, 0, 0, 0, 0)


# MARK: Strong keyspaces

STRONG_SECONDS, STRONG_KEYS, STRONG_VALUE_BYTES = 2, 1000, 256


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


class EtcdCalls:
    """One HTTP/2 connection that repeats a gRPC call. A gRPC library for Python would cost more CPU than etcd does."""
    DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8

    def __init__(self, port, method):
        self.socket, self.input, self.stream = socket.create_connection(("127.0.0.1", port)), b"", -1
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(self.SETTINGS, 0, 0)
                            + frame(self.WINDOW, 0, 0, struct.pack(">I", 1 << 30)))
        headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.KV/{method}", ":authority": "etcd",
                   "content-type": "application/grpc", "te": "trailers"}
        # The first call adds the headers to HPACK's table, and the later ones refer to them.
        self.headers = b"".join(b"\x40%c%s%c%s" % (len(name), name.encode(), len(value), value.encode())
                                for name, value in headers.items())
        self.references = bytes(0x80 | 61 + index for index in range(len(headers), 0, -1))
        value = b"\x12" + bytes([STRONG_VALUE_BYTES & 127 | 128, STRONG_VALUE_BYTES >> 7]) + b"x" * STRONG_VALUE_BYTES
        bodies = [b"\x0a\x08%08d" % key + (value if method == "Put" else b"") for key in range(STRONG_KEYS)]
        self.messages = [struct.pack(">BI", 0, len(body)) + body for body in bodies]

    def fileno(self):
        return self.socket.fileno()

    def call(self, count):
        frames = []
        for _ in range(count):
            self.stream += 2
            frames += [frame(self.HEADERS, 4, self.stream, self.headers),
                       frame(self.DATA, 1, self.stream, random.choice(self.messages))]
            self.headers = self.references
        self.socket.sendall(b"".join(frames))

    def receive(self):
        """Returns the number of replies. A call that fails has no message, and is neither counted nor repeated."""
        data, offset, replies = self.input + (self.socket.recv(1 << 20) or sys.exit("etcd has disconnected")), 0, 0
        while len(data) >= offset + 9 and len(data) >= (end := offset + 9 + int.from_bytes(data[offset:offset + 3])):
            kind, flags = data[offset + 3], data[offset + 4]
            if kind in (self.RESET, self.GOAWAY):
                sys.exit(f"etcd has rejected a call: {data[offset:end]}")
            if kind in (self.SETTINGS, self.PING) and not flags & 1:
                self.socket.sendall(frame(kind, 1, 0, data[offset + 9:end] if kind == self.PING else b""))
            replies, offset = replies + (kind == self.DATA), end
        self.input = data[offset:]
        return replies


def start_etcd(scope):
    """Returns the client port of the leader of three members."""
    urls = [(f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}") for _ in range(3)]
    members = ",".join(f"m{index}={peer}" for index, (_, peer) in enumerate(urls))
    for index, (client, peer) in enumerate(urls):
        argv = f"""etcd --name m{index} --initial-cluster {members} --listen-client-urls {client} --listen-peer-urls {peer}
            --advertise-client-urls {client} --initial-advertise-peer-urls {peer}""".split()
        folder = scope.enter_context(tempfile.TemporaryDirectory())
        scope.callback(scope.enter_context(subprocess.Popen(argv, cwd=folder, stderr=subprocess.DEVNULL)).kill)

    def leaders():
        for port in (int(client.rpartition(":")[2]) for client, _ in urls):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 10) as connection:
                connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
                if b"\netcd_server_is_leader 1" in connection.makefile("rb").read():
                    yield port
    patiently(lambda: any(leaders()))
    return next(leaders())


def etcd_rate(port, method, in_flight):
    connections = [EtcdCalls(port, method) for _ in range(min(in_flight, 10))]
    for connection in connections:
        connection.call(in_flight // len(connections))
    replies, start = 0, time.monotonic()
    while (elapsed := time.monotonic() - start) < STRONG_SECONDS:
        for connection in select.select(connections, [], [], 1)[0]:
            count = connection.receive()
            connection.call(count)
            replies += count
    for connection in connections:
        connection.socket.close()
    return replies / elapsed


def a2_rate(node, test, in_flight):
    lines = output(arguments.a2, "bench", "-p", node.port, "-t", test, "-c", in_flight, "-d", STRONG_VALUE_BYTES, "-r",
                   STRONG_KEYS, "--duration", f"{STRONG_SECONDS}s", "--csv").splitlines()
    return float(lines[1].split(",")[1].strip('"'))


def strong_table():
    print_text(f"""Three nodes against three members of etcd, all syncing their logs to one disk. The figures are requests
        per second at the owner or leader, with values of {STRONG_VALUE_BYTES} bytes, as medians of three rounds. a2's client
        has a connection for each request in flight, and etcd's has at most ten. All reads are linearizable.""")
    print_head("requests per second", "a2", "etcd", "a2 / etcd")
    with contextlib.ExitStack() as scope:
        node, leader = start_cluster(scope, 3, "--data-dir", "data")[0], start_etcd(scope)
        patiently(lambda: node.send(encode("A2.KEYSPACE", "CREATE", "s", "PREFIX", "key:"), may_fail=True) == b"+OK\r\n")
        patiently(lambda: node.send(encode("SET", "key:warm", 1), may_fail=True) == b"+OK\r\n")
        for (name, test, method), count in itertools.product([("writes", "set", "Put"), ("reads", "get", "Range")],
                                                             [1, 100, 1000]):
            rounds = [(a2_rate(node, test, count), etcd_rate(leader, method, count)) for _ in range(3)]
            ours, theirs = map(statistics.median, zip(*rounds))
            print_row(f"{name}, {count:,} in flight", f"{ours:,.0f}", f"{theirs:,.0f}", f"{ours / theirs:.2f}")
            note_ratio(f"strong {name}, {count:,} in flight", theirs / ours, "etcd's time")


# MARK: Sizing

SIZING_SECONDS, SIZING_VALUE_BYTES = 3, 100


def bench_line(node, *options):
    """Requests per second, and the p50 and p99 in milliseconds."""
    lines = output(arguments.a2, "bench", "-p", node.port, "-r", 100_000, "--warmup", "500ms", "--duration",
                   f"{SIZING_SECONDS}s", "--csv", *options).splitlines()
    row = dict(zip(*([cell.strip('"') for cell in line.split(",")] for line in lines[:2])))
    return float(row["rps"]), float(row["p50_latency_ms"]), float(row["p99_latency_ms"])


def visibility_milliseconds(writer, reader, is_running):
    """The median time from the reply to a write until a read on the other node has returned it."""
    times = []
    while is_running():
        value = str(time.time_ns())
        writer.send(encode("SET", "key:probe", value))
        start = time.monotonic()
        while value.encode() not in reader.send(encode("GET", "key:probe")):
            time.sleep(0.0002)
        times.append(1000 * (time.monotonic() - start))
        time.sleep(0.03)
    return statistics.median(times)


def start_two_regions(scope, *options, threads=1):
    def measured(flags, number, peer_port):
        return Server(scope, arguments.a2, "serve", "--node-id", number, "--peer-port", peer_port, *flags.split(),
                      "--data-dir", "data", "--region", "far" if number == 3 else "near", *options)

    nodes = Cluster(3, f"--threads {threads}", peers="all", make_node=measured).nodes
    patiently(lambda: all(node.send(encode("SET", "key:warm", 1), may_fail=True) == b"+OK\r\n" for node in nodes))
    patiently(lambda: all(node.info("a2_peers_up") == "2" for node in nodes))
    return nodes


def start_strong_regions(scope):
    nodes = start_two_regions(scope)
    nodes[0].send(encode("DEL", "key:warm"))
    patiently(lambda: nodes[0].send(encode("A2.KEYSPACE", "CREATE", "s", "PREFIX", "key:"), may_fail=True) == b"+OK\r\n")
    patiently(lambda: all(node.send(encode("SET", "key:warm", 1), may_fail=True) == b"+OK\r\n" for node in nodes))
    return nodes


def sizing_row(name, start):
    load = ["-t", "set", "-d", SIZING_VALUE_BYTES, "-c", CONNECTIONS]
    with contextlib.ExitStack() as scope, concurrent.futures.ThreadPoolExecutor(1) as pool:
        nodes = start(scope)
        top = statistics.median(bench_line(nodes[0], *load)[0] for _ in range(3))
        half, most = (bench_line(nodes[0], *load, "--rate", int(top * share))[1:] for share in (0.5, 0.9))
        running = pool.submit(bench_line, nodes[0], *load, "--rate", int(top / 2))
        visible = visibility_milliseconds(nodes[0], nodes[2], lambda: not running.done())
    print_row(name, f"{top:,.0f}", *(f"{time:.2f}" for time in (*half, *most, visible)))


def sizing_table():
    print_text(f"""`a2 bench` sends SETs of {SIZING_VALUE_BYTES} bytes from {CONNECTIONS} clients to one node, without
        pipelining. a2 has two nodes in one region and a third in another, and Valkey has a primary and two replicas. The
        top rate is the median of three runs. The latencies, in milliseconds, count from the scheduled time of a request,
        at half and at nine tenths of that rate. The last column is the median time from a reply until a read at the third
        node returns the write, at half the rate. The links have no delay here, so add that of your network. Valkey's
        replies never wait for a replica. All three nodes and the clients share the cores and one disk.""")
    print_head("", "requests per second", "p50 at half", "p99 at half", "p50 at 90%", "p99 at 90%", "visible after")
    sizing_row("a2, default", start_two_regions)
    sizing_row("Valkey, appendfsync everysec", start_replicated_valkey)
    sizing_row("a2, fsync always and quorum", lambda scope: start_two_regions(scope, "--fsync", "always", "--consistency", "quorum"))
    sizing_row("Valkey, appendfsync always", lambda scope: start_replicated_valkey(scope, "--appendfsync", "always"))
    sizing_row("a2, strong keys", start_strong_regions)
    print()
    print_text("""The benchmark of a2db, a predecessor of a2, sends INCR from 100 clients to one node, and claims 500,000
        a second. Here each server has one thread, and syncs its log every second.""")
    print_head("INCR per second", "a2", "Valkey")
    with contextlib.ExitStack() as scope:
        servers = [Server(scope, arguments.a2, "serve", "--data-dir", "data", "--threads", 1),
                   Server(scope, arguments.valkey, "--save", "", "--appendonly", "yes")]
        for pipeline in 1, PIPELINE:
            rates = [bench_line(server, "-t", "incr", "-c", 100, "-P", pipeline)[0] for server in servers]
            print_row(f"pipeline {pipeline}", *(f"{rate:,.0f}" for rate in rates))


# MARK: Threads

CURVE_COLUMNS = 24


def replicated_rate(writer, threads, value_bytes):
    """SETs per second, until both other nodes have applied them. A rate that they cannot follow does not count."""
    count = threads * 60_000_000 // (100 + value_bytes)
    start = time.monotonic()
    output(arguments.a2, "bench", "-p", writer.port, "-t", "set", "-d", value_bytes, "-r", 100_000, "-n", count,
           "-c", CONNECTIONS * threads, "-P", PIPELINE, "--threads", threads, "-q")
    if writer.send(encode("SET", "key:last", 1) + encode("WAIT", 2, 100_000)) != b"+OK\r\n:2\r\n":
        sys.exit("a node stays behind")
    return count / (time.monotonic() - start)


def threads_table():
    # Three nodes and the client need as many cores each.
    counts = [2 ** power for power in range(8) if 2 ** power <= max(os.cpu_count() // 4, 2)]
    print_text(f"""The SETs per second at one node, at pipeline {PIPELINE}, until two other nodes have applied them all. The
        regions are those of the table above. Each node has this many event loops, or I/O threads in Valkey, and the client
        as many threads. The sweep ends at a quarter of the cores, or at two.""")
    if os.cpu_count() < 4 * counts[-1]:
        print_text(f"""**This machine has {os.cpu_count()} cores, so these rows cannot show how either server scales.** We have
            measured no larger one. On yours, `figures.py --table threads` draws the curve in a few minutes.""")
    print_head("value bytes", "threads", "a2", "", "Valkey", "")
    for value_bytes in 100, 1000:
        rows = []
        for threads in counts:
            rates = []
            for start in (lambda scope: start_two_regions(scope, threads=threads),
                          lambda scope: start_replicated_valkey(scope, "--io-threads", threads)):
                with contextlib.ExitStack() as scope:
                    rates.append(replicated_rate(start(scope)[0], threads, value_bytes))
            rows.append(rates)
        top = max(map(max, rows))
        for threads, rates in zip(counts, rows):
            cells = [(f"{rate:,.0f}", "█" * max(round(CURVE_COLUMNS * rate / top), 1)) for rate in rates]
            print_row(f"{value_bytes:,}", str(threads), *itertools.chain(*cells))


# MARK: Spread data


def partition_of(node, key):
    return int(node.send(encode("CLUSTER", "KEYSLOT", key))[1:]) // 64


def tags_of(node, is_held):
    """Yields hash tags of partitions that the node holds, or lacks."""
    phases = node.info("a2_partition_phases")
    return (f"{{{number}}}" for number in range(1000) if (phases[partition_of(node, number)] == "c") == is_held)


def total_cpu(load, nodes):
    """Of all nodes for each request, including the replication that follows the load."""
    before = sum(node.cpu_microseconds for node in nodes)
    requests = load()
    time.sleep(0.3)
    return (sum(node.cpu_microseconds for node in nodes) - before) / requests


def routed_sets(nodes):
    """As a cluster client, sends each key to its home. The clients and their pipelines do not depend on the nodes."""
    return lambda: benchmark("--cluster", "-t", "set", requests=5 * REQUESTS)(nodes[0])


def median_ratio(first, second):
    return statistics.median(first() / second() for _ in range(arguments.rounds))


def mean_latency(node, key):
    lines = output("redis-benchmark", "-p", node.port, "-c", 1, "-n", 5000, "--csv", "GET", key).splitlines()
    return float(lines[1].split(",")[1].strip('"')) ** -1


def measure_move(scope):
    """Returns the MB per second of a partition of 1 GB, and the p99 in milliseconds of another partition."""
    giver, taker = start_cluster(scope, 2, "--data-dir", "data", "--copies", 1)
    moved, kept = next(tags_of(giver, is_held=False)), next(tags_of(giver, is_held=True))
    taker.send(encode("CONFIG", "SET", "weight", 0))
    await_plan([giver, taker])
    for first in range(0, 1_000_000, 1000):
        giver.send(b"".join(encode("SET", f"{moved}{key}", "x" * 1000) for key in range(first, first + 1000)))
    partition, waits, has_moved = partition_of(giver, moved), [], threading.Event()

    def probe():
        while not has_moved.wait(0.001):
            start = time.monotonic()
            giver.send(encode("GET", kept))
            waits.append(time.monotonic() - start)

    argv = f"bench -p {giver.port} -q -c 4 -P 16 --rate 50000 --duration 50s INCR {moved}n".split()
    writers = scope.enter_context(subprocess.Popen([arguments.a2, *argv], stdout=subprocess.DEVNULL))
    taker.send(encode("CONFIG", "SET", "weight", giver.info("a2_weight")))
    patiently(lambda: taker.info("a2_partition_phases")[partition] == "f", 0.02)
    prober, start = threading.Thread(target=probe, daemon=True), time.monotonic()
    prober.start()
    patiently(lambda: taker.info("a2_partition_phases")[partition] in "sc", 0.05)
    seconds = time.monotonic() - start
    has_moved.set()
    prober.join()
    if writers.poll() is not None or writers.wait() != 0:
        sys.exit("the writes did not continue without an error throughout the move")
    return 1000 / seconds, statistics.quantiles(waits, n=100)[98] * 1000


def spread_table():
    print_text("No rival runs here: the rows compare a2 with itself. All nodes share this machine's cores.")
    print_head("", "measured", "goal")

    def row(name, value, unit, goal, is_met):
        print_row(name, f"{value:.2f}{unit}", goal)
        if not is_met:
            losses.append(f"{name}: {value:.2f}{unit}, where the goal is {goal}")

    with contextlib.ExitStack() as scope:
        options = ["--ephemeral", "--cluster-enabled", "yes"]
        spread, whole = start_cluster(scope, 6, *options, "--copies", 2), start_cluster(scope, 2, *options)
        ratio = median_ratio(*(lambda nodes=nodes: total_cpu(routed_sets(nodes), nodes) for nodes in (spread, whole)))
        share = max(node.info("a2_partition_phases").count("c") for node in spread) / 256
        row("the largest share of the partitions on 6 nodes with 2 copies", share, "", "0.37", share <= 0.37)
        row("all those nodes' CPU per SET of a cluster client, against 2 nodes with all data", ratio, " times", "1.15",
            ratio <= 1.15)
    with contextlib.ExitStack() as scope:
        nodes = start_cluster(scope, 2, "--ephemeral", "--copies", 1)
        keys = [next(tags_of(nodes[0], is_held)) for is_held in (False, True)]
        nodes[0].send(b"".join(encode("SET", key, "xxx") for key in keys))
        ratio = median_ratio(*(lambda key=key: total_cpu(lambda: benchmark("GET", key)(nodes[0]), nodes) for key in keys))
        row("CPU of a forwarded GET against a local one, at pipeline 16", ratio, " times", "2.5", ratio <= 2.5)
        ratio = median_ratio(*(lambda key=key: mean_latency(nodes[0], key) for key in keys))
        row("latency of a forwarded GET against a local one, at pipeline 1", ratio, " times", "2", ratio <= 2)
    with contextlib.ExitStack() as scope:
        rate, p99 = measure_move(scope)
        row("move of a partition of 1 GB under 50,000 writes a second", rate, " MB/s", "100", rate >= 100)
        row("p99 of another partition meanwhile", p99, " ms", "5", p99 <= 5)


# MARK: The tier

TIER_KEYS, TIER_VALUE_BYTES, TIER_MEGABYTES = 1 << 19, 1000, 96


def start_tiered(scope):
    return Server(scope, arguments.a2, "serve", "--threads", 1, "--data-dir", "data", "--tier-dir", "tier",
                  "--tier-size", "4gb", "--maxmemory", f"{TIER_MEGABYTES}mb")


def start_kvrocks(scope):
    return Server(scope, "kvrocks", "--dir", "data", "--workers", 1, "--rocksdb.block_cache_size", TIER_MEGABYTES)


def await_rest(server):
    """Waits for snapshots and compactions, whose time belongs to the writes before them."""
    def is_resting():
        before, _, after = server.cpu_microseconds, time.sleep(2), server.cpu_microseconds
        return after - before < 60_000
    patiently(is_resting)


def write_cold_values(count, order):
    def load(server):
        for start in range(0, count, PIPELINE * CONNECTIONS):
            numbers = map(order, range(start, min(start + PIPELINE * CONNECTIONS, count)))
            server.send(b"".join(b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n"
                                 % (number, TIER_VALUE_BYTES, os.urandom(TIER_VALUE_BYTES)) for number in numbers))
        await_rest(server)
        return count
    return load


def drop_page_cache(server):
    os.sync()
    for path in pathlib.Path(f"/proc/{server.process.pid}/cwd/data").rglob("*"):
        with contextlib.suppress(OSError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def hot_latency(server, load):
    """The p99 in milliseconds of one connection that reads keys in memory until the load ends."""
    times = []
    while not load.done():
        start = time.perf_counter()
        server.send(encode("GET", f"hot:{len(times) % 10}"))
        times.append(time.perf_counter() - start)
        time.sleep(0.001)
    return statistics.quantiles(times, n=100)[98] * 1000


def slow_disk_figures(scope):
    with contextlib.chdir(scope.enter_context(tempfile.TemporaryDirectory())):
        stall_disk("SLOW_TIER_WHILE")
        os.environ["SLOW_TIER_WHILE"] = switch = os.path.abspath("still")
    server = start_tiered(scope)
    del os.environ["LD_PRELOAD"]
    write_cold_values(TIER_KEYS, lambda number: number)(server)
    server.send(b"".join(encode("SET", f"hot:{number}", "x" * TIER_VALUE_BYTES) for number in range(10)))
    earlier_loads = int(server.info("a2_tier_blocking_loads"))
    pathlib.Path(switch).touch()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        reads = pool.submit(benchmark("GET", "key:__rand_int__", requests=15_000, keys=TIER_KEYS, pipeline=1), server)
        latency = hot_latency(server, reads)
        reads.result()
    return latency, int(server.info("a2_tier_blocking_loads")) - earlier_loads


def tier_table():
    print_text(f"""One node with a tier against Kvrocks, each with {TIER_KEYS:,} random values of {TIER_VALUE_BYTES:,} bytes and
        {TIER_MEGABYTES} MB of memory for them. The writes include snapshots and compaction. The page cache is dropped before
        each round of reads. The goal is 0.5.""")
    print_head("µs of CPU per request", "a2", "Kvrocks", "a2 / Kvrocks")
    with contextlib.ExitStack() as scope:
        servers = start_tiered(scope), start_kvrocks(scope)

        def compare(name, load, rounds):
            times = []
            for _ in range(rounds):
                for server in servers:
                    drop_page_cache(server)
                times.append([measure(load, server)[0] for server in servers])
            print_times(name, times)

        compare("SET of a new key", write_cold_values(TIER_KEYS, lambda number: number * 48271 % TIER_KEYS), 1)
        for pipeline in 1, PIPELINE:
            load = benchmark("GET", "key:__rand_int__", requests=16_000, keys=TIER_KEYS, pipeline=pipeline)
            compare(f"GET of any key, pipeline {pipeline}", load, 3)
        compare("SET of any key", write_cold_values(TIER_KEYS, lambda _: random.randrange(TIER_KEYS)), 1)
    with contextlib.ExitStack() as scope:
        latency, blocking_loads = slow_disk_figures(scope)
    print()
    print_text(f"""While {CONNECTIONS} clients read cold keys from a disk that takes 20 ms for each read, keys in memory have a
        p99 of {latency:.2f} ms, with {blocking_loads} blocking loads. The goal is 2 ms.""")


# MARK: Search

VECTORS, DIMENSIONS, QUERIES = 100_000, 384, 200


def binary(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


def search_figures(embeddings):
    """The milliseconds of CPU for a query of a FLAT and of an HNSW field, and the recall of the latter."""
    size = 4 * DIMENSIONS
    vectors = [embeddings[at:at + size] for at in range(0, (VECTORS + QUERIES) * size, size)]
    milliseconds, found = [], []
    for algorithm in "FLAT", "HNSW":
        with contextlib.ExitStack() as scope:
            server = start_a2(scope)
            server.send(encode(*f"FT.CREATE i SCHEMA v VECTOR {algorithm} 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE".split()))
            for start in range(0, VECTORS, 1000):
                server.send(b"".join(binary("HSET", f"key:{at}", "v", vectors[at]) for at in range(start, start + 1000)))

            def nearest(target):
                words = "*=>[KNN 10 @v $target]", "NOCONTENT", "DIALECT", 2, "PARAMS", 2, "target", target
                return set(re.findall(rb"key:\d+", server.send(binary("FT.SEARCH", "i", *words))))

            nearest(vectors[0])
            before = server.cpu_microseconds
            found.append([nearest(target) for target in vectors[VECTORS:]])
            milliseconds.append((server.cpu_microseconds - before) / QUERIES / 1000)
    return *milliseconds, sum(len(exact & rough) for exact, rough in zip(*found)) / (10 * QUERIES)


def search_table():
    print_text(f"""One node with {VECTORS:,} embeddings of {DIMENSIONS} dimensions, and queries for the ten nearest by cosine.
        a2 builds no graph: a query of an HNSW field scans one bit of each dimension, and measures the vectors that may be
        near. So its time grows linearly with their number, as that of the exact scan of a FLAT field does.""")
    print_head("embeddings", "FLAT, ms of CPU", "HNSW, ms of CPU", "HNSW / FLAT", "recall")
    for path in arguments.embeddings:
        flat, hnsw, recall = search_figures(path.read_bytes())
        print_row(path.stem, f"{flat:.1f}", f"{hnsw:.2f}", f"{hnsw / flat:.2f}", f"{recall:.3f}")


# MARK: The page

TABLES = {"sizing": ("Rates and latencies", sizing_table), "threads": ("Threads", threads_table),
          "deployed": ("As deployed", deployed_table),
          "cpu": ("CPU", cpu_table), "memory": ("Memory", memory_table),
          "strong": ("Strong keyspaces", strong_table), "spread": ("Spread data", spread_table),
          "tier": ("More data than memory", tier_table), "search": ("Vector search", search_table)}


def require_idle_machine():
    def ticks():
        with open("/proc/stat") as file:
            columns = list(map(int, file.readline().split()[1:9]))
        return columns[3] + columns[4], sum(columns)
    before, _, after = ticks(), time.sleep(2), ticks()
    if after[0] - before[0] < 0.9 * (after[1] - before[1]):
        sys.exit("the machine is not idle: stop the other work, or choose one table with --table")


def print_page():
    require_idle_machine()
    a2, valkey, redis, etcd = (re.search(r"\d+\.\d+\.\d+", output(program, "--version"))[0]
                               for program in (arguments.a2, arguments.valkey, arguments.redis, "etcd"))
    with open("/proc/cpuinfo") as file:
        processor = re.search(r"model name\s*: (.*)", file.read())[1]
    print("# Measured performance\n")
    print_text(f"""a2 {a2} against Valkey {valkey}, Redis {redis} and etcd {etcd}, in one run on an idle machine with
        {os.cpu_count()} cores ({processor}) and Linux {os.uname().release.split("-")[0]}. Clients and servers share the
        cores. Ratios differ by up to a half between runs. This command measures again, and rewrites this page up to the list of losses:""")
    print("```sh\nSources/Tools/Benchmarks/figures.py .build/release/a2 PATH/valkey-server PATH/redis-server --embeddings MODEL.f32\n```\n")
    for title, print_table in TABLES.values():
        print(f"## {title}\n")
        print_table()
        print()
        require_idle_machine()
    print("## Where a2 loses\n")
    print_text("The rows above in which a rival is better by more than 5%, and the goals for spread data that are missed:")
    print(*(f"- {loss}" for loss in losses), sep="\n")


def rewrite_page():
    """The page's last sections are measured by steps of the nightly, and are kept."""
    page = pathlib.Path(__file__).with_name("Figures.md")
    _, heading, kept = page.read_text().partition("\n## When the application's node fails\n")
    with tempfile.NamedTemporaryFile("w+", prefix="Figures-", delete=False, buffering=1) as draft:
        print(f"the tables are collected in {draft.name}")
        with contextlib.redirect_stdout(draft):
            print_page()
        draft.seek(0)
        page.write_text(draft.read() + heading + kept)
    os.unlink(draft.name)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
for program in "a2", "valkey", "redis":
    parser.add_argument(program, type=lambda path: os.path.abspath(path) if "/" in path else path)
parser.add_argument("--table", choices=TABLES, help="print only this table")
parser.add_argument("--only", default="", help="print only the rows whose name contains this text")
parser.add_argument("--rounds", type=int, default=5, help="of each CPU test; the table has the medians")
parser.add_argument("--embeddings", type=pathlib.Path, nargs="+", default=[],
                    help=f"files with {VECTORS + QUERIES} vectors of {DIMENSIONS} floats of 32 bits, each named after its model")
arguments = parser.parse_args()

if __name__ == "__main__":
    if arguments.table:
        TABLES[arguments.table][1]()
    else:
        rewrite_page()
