"""Measures what Figures.md says about size.

    large.py BINARY keys MILLIONS             takes two nodes through a load, a restart, a join, a backup and more
    large.py BINARY valkey MILLIONS SERVER    does the same with a primary and a replica of Valkey
    large.py BINARY mesh COUNT...             measures idle clusters of these sizes

The first fails if a link is lost, if no node is ready at some moment, or if a client waits for more than 100 ms of its
node's CPU time. It runs three nodes during the join."""
import contextlib, os, resource, shutil, sys, threading, time
from growth import PATIENCE_SECONDS, Bench, cpu_seconds
from memory_sweep import ask
from nodes import Client, Cluster, Node, Process, cleanup, free_port, info, run, until

STALL_SECONDS_MAX = 0.1
KEYS_PER_BATCH = 1000
WRITES = ["SET user:{} value-0123456789", "SET session:{} token-0123456789 EX 100000", "INCR views:{}", "HSET cart:{} apples 1 pears 2"]


def load(nodes, millions):
    """The nodes take turns. One encoded batch serves for all keys, or this script would cost more than they do."""
    lines = [WRITES[number % len(WRITES)].format(f"######{number:03}") for number in range(KEYS_PER_BATCH)]
    batch = b"".join(nodes[0].call.wire.pack_commands([line.split() for line in lines + ["ECHO done"]]))
    for number in range(millions * 1_000_000 // KEYS_PER_BATCH):
        wire = nodes[number % len(nodes)].call.wire._sock
        wire.sendall(batch.replace(b"######", b"%06d" % number))
        replies = b""
        while not replies.endswith(b"done\r\n"):
            replies += wire.recv(1 << 16) or sys.exit("a node has closed the connection")
        assert b"-" not in replies, replies[replies.index(b"-"):][:200]


def resident_megabytes(node):
    with open(f"/proc/{node.process.pid}/statm") as file:
        return int(file.read().split()[1]) * resource.getpagesize() / 1e6


def watch_readiness(bench, gaps, has_ended):
    def is_ready(node):
        with contextlib.suppress(Exception):
            return Client(node.port)("A2.READY") == b"OK"

    while not has_ended.wait(0.2):
        if not any(map(is_ready, bench.running())):
            gaps.append(time.strftime("%X"))


def await_ready(bench, node):
    node.call = Client(node.port, timeout_seconds=PATIENCE_SECONDS)
    until(lambda: node.call("A2.READY") == b"OK", PATIENCE_SECONDS, 0.5)
    bench.await_peers()


def a2_costs(millions):
    """Returns the cost of each step, and the resident megabytes of a node."""
    bench, gaps, has_ended = Bench(0, cleanup, flags=""), [], threading.Event()
    first, second, address = bench.first, bench.second, f"127.0.0.1:{bench.first.port}"
    threading.Thread(target=watch_readiness, args=(bench, gaps, has_ended), daemon=True).start()

    @contextlib.contextmanager
    def step(name, **options):
        start = time.monotonic()
        with bench.measuring(name, **options):
            yield
        print(f"{name}: {time.monotonic() - start:.0f} s, {bench.costs[name]}", file=sys.stderr, flush=True)

    with step("load"):
        load([first, second], millions)
        bench.await_peers()
    megabytes, key_count = resident_megabytes(first), first.call("DBSIZE")
    print(f"{key_count} keys in {megabytes:.0f} MB", file=sys.stderr, flush=True)
    with step("restart", ends_links=True):
        second.stop()
        second.start(PATIENCE_SECONDS)
        await_ready(bench, second)
    bench.watch(second)
    bench.cluster.peers = "first"
    with step("join"):
        await_ready(bench, third := bench.cluster.add())
    assert third.call("DBSIZE") == key_count
    bench.tool("cluster", "remove", info(third)["a2_name"], "--yes", "--keep-secrets", "--node", address)
    third.kill()
    shutil.rmtree(third.directory)
    with step("digest"):
        bench.tool("console", "--node", address, "-c", ":digest")
    os.mkdir(store := os.path.abspath("store"))
    with step("backup"):
        bench.tool("backup", "schedule", store, "--unencrypted", "--node", address)
    bench.tool("backup", "schedule", "off", "--node", address)
    with step("flush"):
        assert first.call("FLUSHALL ASYNC") == b"OK"
        bench.await_peers()
    assert second.call("DBSIZE") == 1
    has_ended.set()
    for node in first, second:
        node.stop()
        shutil.rmtree(node.directory)
    with step("restore"):
        bench.tool("backup", "restore", store, "-o", "backup.a2s")
        bench.tool("snapshot", "restore", "backup.a2s", "--data-dir", "restored1")
        restored = Node(is_plain=True, prefix="restored", patience_seconds=PATIENCE_SECONDS)
        bench.cluster.nodes.append(restored)
        until(lambda: restored.call("DBSIZE") == key_count, PATIENCE_SECONDS, 0.5)
    restored.kill()
    return bench.costs, megabytes, gaps


class Valkey(Process):
    def __init__(self, program, name, flags):
        self.port = free_port()
        os.makedirs(name, exist_ok=True)
        line = f"--port {self.port} --dir {name} --enable-debug-command yes --repl-diskless-sync-delay 0 --repl-timeout 3600 {flags}"
        super().__init__([*line.split(), "--save", ""], "log-" + name, [program])

    def start(self):
        super().start()
        self.call = Client(self.port, timeout_seconds=PATIENCE_SECONDS)
        self.wait_for(lambda: time.sleep(0.1) or self.call("PING") == b"PONG", PATIENCE_SECONDS)

    @property
    def cpu_seconds(self):
        """Includes the children that it has forked."""
        with open(f"/proc/{self.process.pid}/stat") as file:
            return sum(map(int, file.read().split()[13:17])) / os.sysconf("SC_CLK_TCK")

    def await_rest(self):
        busy = "aof_rewrite_in_progress", "aof_rewrite_scheduled", "rdb_bgsave_in_progress", "lazyfree_pending_objects", "loading"
        until(lambda: (fields := info(self)).get("master_link_status", "up") == "up" and all(fields[name] == "0" for name in busy),
              PATIENCE_SECONDS, 0.5)


def valkey_costs(program, millions):
    """Returns the CPU seconds of each step, and the resident megabytes of the primary."""
    primary, costs = Valkey(program, "primary", "--appendonly yes"), {}
    following = f"--appendonly yes --replicaof 127.0.0.1 {primary.port}"
    servers = [primary, Valkey(program, "replica", following)]
    servers[1].await_rest()

    def step(name, action):
        before = {server.process: server.cpu_seconds for server in servers}
        action()
        for server in servers:
            server.await_rest()
        costs[name] = sum(server.cpu_seconds - before.get(server.process, 0) for server in servers)

    step("load", lambda: (load([primary], millions), primary.call("WAIT 1 0")))
    megabytes = resident_megabytes(primary)
    # Without its primary, or it would load all keys a second time.
    servers.pop().stop()
    step("restart", lambda: servers.append(Valkey(program, "replica", "--appendonly yes")))
    servers.pop().kill()
    step("join", lambda: servers.append(Valkey(program, "joiner", following)))
    step("digest", lambda: [ask(server, ["DEBUG", "DIGEST"]) for server in servers])
    step("backup", lambda: primary.call("BGSAVE"))
    os.mkdir("restored")
    shutil.copy("primary/dump.rdb", "restored")
    step("flush", lambda: (primary.call("FLUSHALL ASYNC"), primary.call("WAIT 1 0")))
    step("restore", lambda: servers.append(Valkey(program, "restored", "")))
    return costs, megabytes


def print_costs(seconds, megabytes, millions):
    print(f"for a million keys: {megabytes / millions:.0f} resident MB of a node, and these CPU seconds of all processes")
    print(*(f"{figure / millions:7.2f}  {name}" for name, figure in seconds.items()), sep="\n", flush=True)


def valkey():
    millions = int(sys.argv[3])
    print_costs(*valkey_costs(sys.argv[4], millions), millions)


def keys():
    millions = int(sys.argv[3])
    costs, megabytes, gaps = a2_costs(millions)
    print_costs({name: cost.cpu_seconds for name, cost in costs.items()}, megabytes, millions)
    assert not gaps, f"no node was ready at {gaps}"
    assert all(cost.lost_links == 0 and cost.stall_seconds <= STALL_SECONDS_MAX for cost in costs.values()), costs


def mesh():
    def totals(nodes):
        return (sum(cpu_seconds(node.process.pid) for node in nodes),
                sum(int(info(node, "stats")["total_net_repl_output_bytes"]) for node in nodes))

    seconds = 10
    print("| nodes | percent of a core | KB sent each second | resident MB |\n|---|---|---|---|")
    for count in map(int, sys.argv[3:]):
        with contextlib.ExitStack() as scope:
            nodes = Cluster(count, "--region r{number}", peers="all", is_plain=True, prefix=f"mesh{count}-", scope=scope).nodes
            until(lambda: all(info(node, "a2")["a2_peers_up"] == str(count - 1) and node.call("A2.READY") == b"OK" for node in nodes),
                  PATIENCE_SECONDS, 1)
            time.sleep(seconds / 2)
            before, _, after = totals(nodes), time.sleep(seconds), totals(nodes)
            cpu, sent = ((late - early) / seconds / count for early, late in zip(before, after))
            print(f"| {count} | {100 * cpu:.1f} | {sent / 1000:.1f} | {sum(map(resident_megabytes, nodes)) / count:.0f} |", flush=True)


run(globals())
