"""Runs each operation at the sizes N and 4N: growth.py BINARY N [actions | reunions | commands [COMMAND...]].

N is the number of keys, and a tenth of it the number of elements in a large key. An operation fails if its CPU time, of
all nodes and tools together, grows more than sixfold; if a link is lost; or if the longest stall of another client
passes both 100 ms and twice that at N. A stall counts only as much as its node has computed meanwhile, so that a busy
machine causes none.

The verbs, the views and the commands come from their tables, so a new one is included by itself."""
import binascii, collections, contextlib, importlib, itertools, multiprocessing, os, pathlib, random, re
import resource, shutil, subprocess, sys, time
import memory_sweep
from memory_sweep import ask, fields
from nodes import BINARY, Client, Cluster, a2, info, run, until

ROOT = pathlib.Path(__file__).resolve().parents[3]
# Less CPU time than this is mostly that of the idle nodes, and of starting a tool.
CPU_SECONDS_MIN = 0.25
PATIENCE_SECONDS = 3600
# One key in each partition.
PROBED_KEYS = list({binascii.crc_hqx(b"probe%d" % n, 0) % 16384 // 64: f"probe{n}" for n in range(5000)}.values())

Cost = collections.namedtuple("Cost", "cpu_seconds stall_seconds lost_links may_stall")


def cpu_seconds(pid):
    """Reads the process's CPU clock, as clock_getcpuclockid(3) names it."""
    return time.clock_gettime(~pid << 3 | 2)


def probe(port, pid, longest):
    client = Client(port, timeout_seconds=PATIENCE_SECONDS)
    with contextlib.suppress(OSError):
        while True:
            start, start_cpu = time.monotonic(), cpu_seconds(pid)
            if client("EXISTS", *PROBED_KEYS) == "closed":
                return
            longest.value = max(longest.value, min(time.monotonic() - start, cpu_seconds(pid) - start_cpu))
            time.sleep(0.01)


class Bench:
    """Two nodes that log to disk, each with a client that watches for stalls, and the costs of the operations so far."""

    def __init__(self, size, scope, flags="--threads 1 --enable-debug-command yes --snapshot-after-bytes 1000gb --backup-log-seconds 1"):
        self.size, self.element_count, self.scope, self.costs, self.stalls = size, size // 10, scope, {}, {}
        self.cluster = Cluster(2, flags, peers="earlier", is_plain=True, scope=scope)
        self.first, self.second = self.cluster.nodes
        for node in self.cluster.nodes:
            self.watch(node)
        self.await_agreement()

    def watch(self, node):
        node.call = Client(node.port, timeout_seconds=PATIENCE_SECONDS)
        self.stalls[node] = multiprocessing.Value("d", lock=False)
        prober = multiprocessing.get_context("fork").Process(target=probe, args=(node.port, node.process.pid, self.stalls[node]))
        prober.start()
        self.scope.callback(prober.kill)

    def running(self):
        return [node for node in self.cluster.nodes if node.process.poll() is None]

    def cpu_seconds(self):
        """A process that ends moves from the first sum to the second."""
        return sum(cpu_seconds(node.process.pid) for node in self.running()) + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    def lost_links(self):
        return sum(path.read_text(errors="replace").count("lost the link") for path in pathlib.Path().glob("log*"))

    def await_rest(self):
        """Work in the background, such as freeing memory, belongs to the operation that has caused it."""
        def is_resting():
            before = self.cpu_seconds()
            time.sleep(0.1)
            return self.cpu_seconds() - before < 0.02

        until(is_resting, PATIENCE_SECONDS, 0)

    def await_peers(self):
        """Unlike a comparison of digests, this costs the nodes nothing."""
        nodes = self.running()
        for node in nodes:
            until(lambda: node.call("SET last 1") == b"OK" and node.call(f"WAIT {len(nodes) - 1} 1000") == len(nodes) - 1, PATIENCE_SECONDS)

    def await_agreement(self):
        self.await_peers()
        until(lambda: len({node.call("A2.DIGEST") for node in self.running()}) == 1, PATIENCE_SECONDS, 0.5)

    @contextlib.contextmanager
    def measuring(self, name, may_stall=False, ends_links=False):
        self.await_rest()
        for longest in self.stalls.values():
            longest.value = 0
        cpu, lost = self.cpu_seconds(), self.lost_links()
        yield
        self.await_rest()
        stall = max(longest.value for longest in self.stalls.values())
        self.costs[name] = Cost(self.cpu_seconds() - cpu, stall, 0 if ends_links else self.lost_links() - lost, may_stall)

    def send(self, node, lines):
        commands = (line.split() for line in lines)
        while batch := list(itertools.islice(commands, 2000)):
            reply = ask(node, *batch)
            assert reply and not reply.startswith(b"-"), (batch[0], reply)

    def tool(self, *words, statuses=(0,)):
        done = subprocess.run([BINARY, *words], capture_output=True, text=True, errors="replace", stdin=subprocess.DEVNULL,
                              timeout=PATIENCE_SECONDS)
        assert done.returncode in statuses, (words, done.returncode, done.stdout[-500:], done.stderr[-500:])
        return done.stdout


# The arguments of the verbs, in an order in which each finds the files that it needs. Any other verb gets --node.
VERBS = {
    "snapshot save": "--node {node} -o all.a2s", "snapshot status": "all.a2s", "snapshot verify": "all.a2s",
    "snapshot diff": "all.a2s {node}", "snapshot convert": "all.a2s --format ndjson -o all.ndjson",
    "snapshot export-rdb": "{node} -o all.rdb", "snapshot import-rdb": "all.rdb -o imported.a2s",
    "snapshot restore": "all.a2s --data-dir restored", "inspect snapshot": "all.a2s", "inspect segments": "--data-dir restored",
    "inspect log": "--data-dir data1 --stats", "inspect history": "hash --data-dir data1", "inspect key": "hash --node {node}",
    "backup schedule": "{store} --unencrypted --node {node}", "backup run": "--node {node}", "backup list": "{store}",
    "backup verify": "{store}", "backup restore": "{store} -o backup.a2s", "backup prune": "{store} --keep 2d --dry-run",
    "cluster config": "set hz 20 --node {node}", "report": "--node {node} -o report.tgz", "plan": "--watch 1 --node {node}",
}
# These exit with 1 for a finding, such as a slow disk of the machine.
JUDGING_VERBS = ["status", "top", "cluster status", "inspect node", "inspect peers", "inspect doctor"]
LEFT_OUT_VERBS = {
    "reads no data": ["backup key", "certificates", "completions", "generate", "help", "logs", "version", "cluster add",
                      "cluster replace", "cluster rotate", "cluster upgrade"],
    "brings its own data": ["bench", "demo"],
    "has steps of its own in `actions`": ["console", "serve", "stop", "restart", "cluster init", "cluster join", "cluster remove"],
    "needs an empty cluster and a Redis server": ["migrate"],
}
VIEW_KEYS = {"groups": "stream", "quota": "quota", "show": "hash"}


def verb_lines():
    names = re.findall(r"^subcommand (.*)", (ROOT / "Tests/Stable/names.txt").read_text(), re.M)
    left_out = set().union(*LEFT_OUT_VERBS.values())
    verbs = [name for name in names
             if not any(other.startswith(name + " ") for other in names) and not left_out & {name, name.split()[0]}]
    # An earlier release, which is measured for comparison, lacks some.
    return {verb: VERBS.get(verb, "--node {node}") for verb in [*VERBS, *verbs] if a2(verb + " --help").returncode == 0}


def view_lines():
    """Each view alone, and with each flag that takes no value."""
    page = (ROOT / "man/a2-console.1").read_text().replace("\\-", "-")
    views = re.findall(r"^:(\w+)([^:\n]*): ", page.split(".Sh CLUSTER VIEWS")[1].split(".Sh ")[0], re.M)
    assert len(views) > 10, views
    for name, usage in [*views, ("show", "KEY [--nodes | --meta]")]:
        for flag in ["", *re.findall(r"--\w+(?=]| [|\[])", usage)]:
            yield " ".join(filter(None, [f":{name}", VIEW_KEYS[name] if "KEY" in usage else "", flag]))


def fill(bench):
    small = ["SET user:{0} value-{0}", "SET session:{0} token EX 100000", "INCR views:{0}", "HSET cart:{0} apples 1 pears 2"]
    large = ["HSET hash f{0} {0}", "SADD set m{0}", "ZADD zset {0} m{0}", "RPUSH queue job{0}", "XADD stream * n {0}"]
    for side, node in enumerate(bench.cluster.nodes):
        bench.send(node, (small[n // 2 % len(small)].format(n) for n in range(side, bench.size, 2)))
        bench.send(node, (line.format(n) for n in range(side, bench.element_count, 2) for line in large))
    bench.send(bench.first, ["QUOTASET quota 100 0", "XGROUP CREATE stream group 0",
                             "XREADGROUP GROUP group consumer COUNT 1000 STREAMS stream >"])
    bench.await_peers()


def actions(bench):
    """What an operator does, on many small keys and a few large ones."""
    first, address = bench.first, f"127.0.0.1:{bench.first.port}"
    with bench.measuring("load"):
        fill(bench)
    bench.await_agreement()
    for line in view_lines():
        with bench.measuring(line):
            bench.tool("console", "--node", address, "-c", line, statuses=(0, 1))
    os.mkdir("store")
    for verb, arguments in verb_lines().items():
        with bench.measuring("a2 " + verb):
            words = f"{verb} {arguments}".format(node=address, store=os.path.abspath("store")).split()
            bench.tool(*words, statuses=(0, 1) if verb in JUDGING_VERBS else (0,))
    bench.tool("backup", "schedule", "off", "--node", address)
    # The first query of an index finishes whatever part of its build is left, so the two have only one cost.
    for lines in ["A2.SYNC"], ["SAVE"], ["FT.CREATE carts PREFIX 1 cart: SCHEMA apples NUMERIC", "FT.SEARCH carts * LIMIT 0 1"]:
        with bench.measuring("; ".join(lines)):
            bench.send(first, lines)
    bench.send(first, ["FT.DROPINDEX carts"])
    change_members(bench, address)
    with bench.measuring("FLUSHALL"):
        bench.send(first, ["FLUSHALL"])
        bench.await_peers()
    with bench.measuring("a2 undo flush"):
        bench.tool("undo", "flush", "--yes", "--node", address)
        bench.await_peers()
    for line, keyspace in ("A2.KEYSPACE ADOPT users PREFIX user:", b"users"), ("A2.KEYSPACE RELEASE users", None):
        with bench.measuring(line):
            bench.send(first, [line])
            until(lambda: is_converted(bench, keyspace), PATIENCE_SECONDS, 0.1)
    bench.await_agreement()


def is_converted(bench, keyspace):
    return all(node.call("A2.KEYSPACE OF user:0") == keyspace and node.call("GET user:0") == b"value-0" for node in bench.running())


def change_members(bench, address):
    def await_ready(node):
        node.call = Client(node.port, timeout_seconds=PATIENCE_SECONDS)
        until(lambda: node.call("A2.READY") == b"OK", PATIENCE_SECONDS, 0.1)
        bench.await_peers()

    with bench.measuring("stop", ends_links=True):
        bench.second.stop()
    bench.send(bench.first, (f"SET missed:{n} value" for n in range(bench.element_count)))
    with bench.measuring("start, and catching up"):
        bench.second.start(PATIENCE_SECONDS)
        await_ready(bench.second)
    bench.watch(bench.second)
    # With "earlier", `add` would wait for the node only as long as for an empty one.
    bench.cluster.peers = "first"
    with bench.measuring("join"):
        third = bench.cluster.add()
        await_ready(third)
    bench.await_agreement()
    with bench.measuring("a2 cluster remove", ends_links=True):
        bench.tool("cluster", "remove", info(third)["a2_name"], "--yes", "--keep-secrets", "--node", address)
        third.kill()


# By the group of their commands: the lines that both sides repeat. {0} is the round, {1} the side, and {2} a random number.
REUNIONS = {
    "string": [["SET k{0} {1}"], ["INCR k"], ["APPEND k {0}"], ["SETRANGE k {0} {1}"]],
    "bitmap": [["SETBIT k {2} 1"], ["BITFIELD k INCRBY u8 #{0} 1"]],
    "generic": [["SET k{0} {1}", "EXPIRE k{0} 100000", "DEL k{0}0"]],
    "hyperloglog": [["PFADD k {0}-{1}"]],
    "hash": [["HSET k f{0} {1}"], ["HINCRBY k f{0} 1"], ["HSET k f{0} {1}", "HEXPIRE k 100000 FIELDS 1 f{0}"]],
    "set": [["SADD k {0}-{1}"], ["SADD k {0} {0}-{1}", "SREM k {0}"]],
    "sorted-set": [["ZADD k {0} {0}-{1}"], ["ZINCRBY k 1 {0}"], ["ZADD k {0} {0}-{1}", "ZREMRANGEBYRANK k 0 -1001"]],
    "geo": [["GEOADD k 10.{0} 1{1} {0}-{1}"]],
    "list": [["RPUSH k {0}"], ["LPUSH k job", "LMOVE k working RIGHT LEFT", "LREM working 1 job"], ["LPUSH k {0}", "LTRIM k 0 999"]],
    "stream": [["XADD k * n {0}"], ["XADD k MAXLEN 1000 * n {0}"],
               ["XADD stream * n {0}", "XREADGROUP GROUP group c{1} COUNT 1 STREAMS stream >"]],
    "json": [["JSON.SET document $.m{0} {1}"], ["JSON.ARRAPPEND document $.list {0}"], ["JSON.NUMINCRBY document $.count 1"]],
    "quota": [["INCR quota"]],
}
# Their writes are those of the types above, or change no key.
GROUPS_WITHOUT_TYPE = {"server", "scripting", "search", "a2"}


def reunions(bench):
    """Both sides write while the link is down, and go on for a while when it is up again."""
    writes = bench.first.call("ACL CAT write")
    groups = {fields(page)["group"].decode() for page in bench.first.call("COMMAND DOCS", *writes)[1::2]}
    assert not (missing := groups - GROUPS_WITHOUT_TYPE - set(REUNIONS)), f"add a reunion for {missing}"

    def write(lines, rounds):
        for side, node in enumerate(bench.cluster.nodes):
            bench.send(node, (line.format(number, side, offsets.randrange(1 << 23)) for number in rounds for line in lines))

    count, offsets = bench.element_count, random.Random(1)
    for lines in itertools.chain(*REUNIONS.values()):
        bench.send(bench.first, ["FLUSHALL", "XGROUP CREATE stream group 0 MKSTREAM", f"QUOTASET quota {10 * count} 0",
                                 'JSON.SET document $ {"list":[],"count":0}'])
        bench.await_agreement()
        bench.send(bench.first, ["A2.LINK 2 DOWN"])
        until(lambda: all(info(node)["a2_peers_up"] == "0" for node in bench.cluster.nodes))
        write(lines, range(1, count))
        with bench.measuring("reunion after " + "; ".join(lines).format("ROUND", "SIDE", "RANDOM")):
            bench.send(bench.first, ["A2.LINK 2 UP"])
            until(lambda: all(info(node)["a2_peers_up"] == "1" for node in bench.cluster.nodes), PATIENCE_SECONDS, 0.05)
            write(lines, range(count, count + count // 10))
            bench.await_peers()
        bench.await_agreement()


def commands(bench, selected=sys.argv[4:]):
    """The calls of memory_sweep.py. One that names a key may stall in proportion to that key, as it does in Redis."""
    os.environ["ELEMENTS"] = str(bench.element_count)
    sweep, node = importlib.reload(memory_sweep), bench.first
    sweep.SELECTED = selected
    keys, calls = sweep.Keys(node), sweep.valid_calls(node)
    sweep.load(node, bench.element_count)
    for call in calls:
        keys.renew(call.key_type, call.key_count)
        words = sweep.request(call, node)
        bench.await_peers()
        # The name must not depend on the size.
        name = re.sub(r"\d{4,}", "N", sweep.brief(call.words(3)))
        with bench.measuring(name + " ..." * (getattr(call, "column", 0) == 3), may_stall=call.key_count > 0):
            ask(node, words, ["WAIT", 1, 0])


def costs(part, size, *arguments):
    os.mkdir(directory := f"{part.__name__}-{size}")
    os.chdir(directory)
    with contextlib.ExitStack() as scope:
        part(bench := Bench(size, scope), *arguments)
    os.chdir("..")
    shutil.rmtree(directory)
    return bench.costs


def faults(small, large):
    if large.cpu_seconds > max(6 * small.cpu_seconds, CPU_SECONDS_MIN):
        yield "its CPU time grows more than sixfold"
    if small.lost_links + large.lost_links > 0:
        yield "it loses a link"
    if not large.may_stall and large.stall_seconds > max(0.1, 2 * small.stall_seconds):
        yield "its stall grows"


def measure(part, size):
    smalls, larges = costs(part, size), costs(part, 4 * size)
    if part is commands and (doubtful := {name.split()[0] for name in smalls.keys() & larges if any(faults(smalls[name], larges[name]))}):
        # Most calls cost less than a step of anti-entropy, which may happen to run beside one of them.
        for name, cost in costs(part, 4 * size, sorted(doubtful)).items():
            larges[name] = larges.get(name, cost)._replace(cpu_seconds=min(cost.cpu_seconds, larges.get(name, cost).cpu_seconds))
    return smalls, larges


def check():
    size, parts = int(sys.argv[2]), {part.__name__: part for part in (actions, reunions, commands)}
    assert size >= 20_000, "N has to be at least 20000"
    failed = []
    for part in [parts[name] for name in sys.argv[3:4]] or parts.values():
        smalls, larges = measure(part, size)
        print(f"{part.__name__}: CPU seconds at N and 4N; stall in milliseconds at N and 4N")
        for name, small, large in ((name, smalls[name], larges[name]) for name in smalls if name in larges):
            found = ", and ".join(faults(small, large))
            line = (f"{small.cpu_seconds:7.2f} {large.cpu_seconds:7.2f} {small.stall_seconds * 1000:6.0f} "
                    f"{large.stall_seconds * 1000:6.0f}  {name}{': ' + found if found else ''}")
            print(line, flush=True)
            failed += [line] * bool(found)
    if failed:
        sys.exit("\n".join(["these operations break by being large:", *failed]))


if __name__ == "__main__":
    run(globals(), "check")
