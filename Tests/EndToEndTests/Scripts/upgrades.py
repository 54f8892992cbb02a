"""A rolling upgrade of real nodes under load: upgrades.py BINARY NAME.

The newer release is BINARY, which in a debug build stands in for the next one. The older release is A2_OLDER_BINARY,
or else BINARY as it is."""
import itertools, json, os, pathlib, struct, subprocess, threading, time
import redis
from backups import await_backup, moment
from fleet import tool
from nodes import BINARY, Client, Cluster, Node, a2, info, run, until

OLDER = [os.path.abspath(os.environ.get("A2_OLDER_BINARY", BINARY))]
NEWER = ["env", "A2TEST_NEXT_RELEASE=1", BINARY]
COLD_KEYS = 2000


def levels(nodes, field="a2_format_level"):
    return [int(info(node)[field]) for node in nodes]


def files(node):
    return {path: path.read_bytes() for path in pathlib.Path(f"data{node.number}").rglob("*") if path.is_file()}


class Load(threading.Thread):
    """The client of one node. It moves away while its own node restarts, and any error fails the test."""

    def __init__(self, node, further_lines):
        super().__init__(daemon=True)
        self.further_lines = further_lines
        self.node, self.rounds, self.failure, self.lock, self.client = node, 0, None, threading.Lock(), Client(node.port)
        self.is_away = False
        self.start()

    def run(self):
        while not self.failure:
            with self.lock:
                if not self.is_away:
                    self.write()
            time.sleep(0.05)

    def write(self):
        name = f"{self.node.number}:{self.rounds}"
        lines = [f"INCR count:{self.rounds % 8}", "INCR strong:count", f"RPUSH list {name}"]
        for line in lines + [line.format(name=name, round=self.rounds % COLD_KEYS) for line in self.further_lines]:
            try:
                reply = self.client(line)
            except redis.RedisError as error:
                reply = repr(error)
            if isinstance(reply, str) or reply is None:
                self.failure = f"node {self.node.number}: {line}: {reply}"
        self.rounds += 1

    def move(self, is_away):
        with self.lock:
            self.is_away, self.client = is_away, Client(self.node.port)


class LoadedCluster(Cluster):
    further_lines = []

    def __init__(self, flags):
        super().__init__(3, f"--log-segment-bytes 1mb --strong-timeout 35000 {flags}", peers="earlier", command=OLDER)
        first = self.nodes[0]
        self.wait_until_healthy()
        until(lambda: first.call("A2.KEYSPACE CREATE s PREFIX strong:") == b"OK" or first.call("A2.KEYSPACE OF strong:") == b"s")
        until(lambda: all(b"spare_nodes=1" in node.call("INFO strong") for node in self.nodes))
        self.fill()
        self.loads = [Load(node, self.further_lines) for node in self.nodes]

    def fill(self):
        pass

    def wait_until_healthy(self):
        def is_healthy(node):
            facts = info(node)
            keyspaces = [value for value in facts.values() if "spare_nodes=" in value]
            return (node.call("A2.READY") == b"OK" and facts["a2_peers_up"] == "2" and all("spare_nodes=1" in row for row in keyspaces)
                    and facts.get("a2_moves", "0") == facts.get("a2_plan_pending", "0") == "0")
        for node in self.nodes:
            until(lambda: is_healthy(node))

    def let_clients_write(self):
        for load, rounds in [(load, load.rounds) for load in self.loads if not load.is_away]:
            until(lambda: load.failure or load.rounds > rounds + 1)
            assert not load.failure, load.failure

    def install(self, command, index, while_stopped=lambda node: None):
        node = self.nodes[index]
        self.loads[index].move(True)
        node.stop()
        self.let_clients_write()
        while_stopped(node)
        node.command = command
        node.start()
        self.wait_until_healthy()
        announced = lambda: [row[-1] for row in sorted(self.nodes[1].call("A2.FORMAT"))]
        until(lambda: announced() == levels(self.nodes, "a2_format_level_max"))
        self.loads[index].move(False)
        self.let_clients_write()

    def upgrade(self, flags):
        return a2(f"cluster upgrade --node :{self.nodes[1].port} {flags}")

    def check_data(self):
        for load in self.loads:
            load.move(True)
        assert not any(load.failure for load in self.loads), [load.failure for load in self.loads]
        elements = sorted(b"%d:%d" % (load.node.number, round) for load in self.loads for round in range(load.rounds))
        for node in self.nodes:
            until(lambda: sorted(node.call("LRANGE list 0 -1")) == elements)
            until(lambda: sum(int(node.call(f"GET count:{key}") or 0) for key in range(8)) == len(elements))
            assert int(node.call("GET strong:count")) == len(elements)
            assert info(node)["a2_keys_diverged"] == "0"


class FullCluster(LoadedCluster):
    """Adds a tier, an index and backups. It takes the steps of the guide, with the tools of the newer release."""
    further_lines = ["HSET doc:{name} title upgraded", "FT.SEARCH docs upgraded LIMIT 0 0", "GET cold:{round}"]

    def __init__(self):
        super().__init__("--copies 2 --tier-dir tier{number} --tier-size 256mb --maxmemory 24mb --backup-log-seconds 1")

    @staticmethod
    def cold_value(number):
        return b"%08d" % number * 2500

    def fill(self):
        first = self.nodes[0]
        assert first.call("FT.CREATE docs PREFIX 1 doc: SCHEMA title TEXT") == b"OK"
        for number in range(COLD_KEYS):
            until(lambda: first.call(f"SET cold:{number}", self.cold_value(number)) == b"OK")
        until(lambda: all(int(info(node)["a2_tier_keys"]) > 0 for node in self.nodes))
        os.mkdir("store")
        self.store = os.path.abspath("store")
        subprocess.run([*OLDER, *f"backup schedule {self.store} --unencrypted --node :{first.port}".split()], check=True)
        self.time_of_older = moment()
        await_backup(self.store)

    def install(self, command, index, while_stopped=lambda node: None):
        subprocess.run([*command, *self.nodes[index].flags, "--check-config"], check=True, capture_output=True)
        super().install(command, index, while_stopped)
        tool(f"status --wait 100s --node :{self.nodes[index].port}")

    def check_data(self):
        super().check_data()
        await_backup(self.store)
        earlier, latest = Node(number=4), Node(number=5)
        tool(f"backup restore {self.store} --until {self.time_of_older} --into :{earlier.port}")
        tool(f"backup restore {self.store} --into :{latest.port}")
        count = sum(load.rounds for load in self.loads)
        for node in *self.nodes, earlier, latest:
            assert all(node.call(f"GET cold:{number}") == self.cold_value(number) for number in range(COLD_KEYS))
            expected = 0 if node is earlier else count
            until(lambda: node.call("FT.SEARCH docs upgraded LIMIT 0 0") == [expected])
            assert node.call("LLEN list") == int(node.call("GET strong:count") or 0) == expected
        print(count, "rounds of requests without an error")


def refuse_older(node, old, new):
    before = files(node)
    refusal = subprocess.run([*OLDER, *node.flags], capture_output=True, text=True, timeout=50)
    text = refusal.stdout + refusal.stderr
    assert refusal.returncode == 6 and f"format level {new}" in text and f"format level {old}" in text, refusal
    assert files(node) == before


def roll(cluster):
    nodes = cluster.nodes
    old = levels(nodes)[0]
    cluster.install(NEWER, 0)
    new = levels(nodes, "a2_format_level_max")[0]
    cluster.install(NEWER, 1)
    cluster.install(OLDER, 0)
    cluster.install(NEWER, 2)
    if new > old:
        refused = cluster.upgrade("--yes")
        assert refused.returncode == 1 and "upgrade or remove node-1." in refused.stdout, refused
        assert "reads format levels up to" in nodes[1].call(f"A2.UPGRADE {new}")
    cluster.install(NEWER, 0)
    if new > old:
        assert "can be raised" in cluster.upgrade("--check").stdout and "Add --yes" in cluster.upgrade("").stderr
    assert levels(nodes) == [old] * 3
    raised = cluster.upgrade("--yes --json")
    assert raised.returncode == 0 and json.loads(raised.stdout)["level"] == new, raised
    until(lambda: levels(nodes) == [new] * 3)
    cluster.let_clients_write()
    # Its log has frames of both levels now.
    cluster.install(NEWER, 1, lambda node: new > old and refuse_older(node, old, new))
    cluster.check_data()
    return nodes, old, new


def rolling():
    nodes, old, new = roll(LoadedCluster("--region r{number}"))
    assert new > old or "A2_OLDER_BINARY" in os.environ, "a debug build has to offer a further level"
    # A backup keeps its level, also through a restore.
    for line in f"snapshot save --node :{nodes[0].port} -o backup.a2s", "snapshot restore backup.a2s --data-dir data4":
        assert (done := a2(line)).returncode == 0, done
    version = lambda path: struct.unpack("<I", open(path, "rb").read(12)[8:])[0]
    assert version("data4/identity") == version("data1/identity")


def rolling_spread():
    """Part of .ci/nightly: it waits for partitions to move."""
    roll(FullCluster())


def scans():
    """Scans continue at an owner of the other release, in a keyspace that the newer one has created."""
    nodes = Cluster(3, "", peers="earlier", command=OLDER).nodes
    newer, older = nodes[:2]
    newer.stop()
    newer.command = NEWER
    newer.start()
    until(lambda: newer.call("A2.KEYSPACE CREATE s PREFIX strong:") == b"OK" or newer.call("A2.KEYSPACE OF strong:") == b"s")
    names = {b"strong:%d" % number for number in range(1000)}
    until(lambda: newer.call("SADD strong:0", *names) in (0, len(names)))
    assert newer.call("MSET", *(word for name in names - {b"strong:0"} for word in (name, "x"))) == b"OK"
    lines = "SCAN {} COUNT 50", "SCAN {} MATCH strong:* COUNT 50", "SSCAN strong:0 {} COUNT 50"
    for line, owners in itertools.product(lines, [(newer, older), (older, newer)]):
        found, cursor = set(), None
        for node, enough in zip(owners, (len(names) / 2, len(names) + 1)):
            until(lambda: node.call(f"A2.KEYSPACE OWNER s {node.number}") == b"OK")
            while cursor != b"0" and len(found) < enough:
                cursor, page = node.call(line.format(int(cursor or 0)))
                found.update(page)
        assert found == names, (line, len(found))


def refounded():
    """A member that restarts empty with the newer release joins at the level of its peers."""
    nodes = Cluster(3, "--ephemeral", peers="earlier", command=OLDER).nodes
    assert nodes[1].call("SET key value") == b"OK"
    nodes[0].stop()
    nodes[0].command = NEWER
    nodes[0].flags += ["--peer", f"127.0.0.1:{nodes[1].peer_port}"]
    nodes[0].start()
    until(lambda: nodes[0].call("GET key") == b"value")
    assert len(set(levels(nodes))) == 1, levels(nodes)


run(globals())
