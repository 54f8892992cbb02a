"""The steps of SwitchingTests: switching.py BINARY NAME. Well-known ports are replaced by free ones."""
import collections, json, os, re, socket, subprocess, urllib.error, urllib.request
from nodes import BINARY, Client, Node, Process, a2, free_port, run, until, write

EARLIER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "earlier")
ports = collections.defaultdict(free_port)


def moved(text):
    return re.sub(r"\b(63[78]\d|800\d|808\d|90\d\d|5005\d)\b", lambda match: str(ports[int(match[0])]), text)


def sample(name, target=None):
    return write(target or name, moved(open(f"{EARLIER}/{name}").read()))


class Started(Process):
    def __init__(self, line, variables="", password=None):
        environment = dict(A2_THREADS="1", A2_WINDOW_BYTES="1mb", A2_LOG_FORMAT="json")
        environment.update(pair.split("=") for pair in moved(variables).split())
        super().__init__(moved(line).split(), f"log{len(os.listdir())}", variables=environment)
        self.wait_for(lambda: '"serving"' in self.log)
        self.call = Client(int(re.search(r'"addresses": ?"[\d.]+:(\d+)', self.log)[1]), password=password)

    def has(self, text):
        for name, value in (pair.split("=") for pair in moved(text).split()):
            assert self.call("CONFIG GET", name)[1].decode() == value, (name, self.call("CONFIG GET", name))
        return self

    def works(self):
        until(lambda: self.call("SET k v") == b"OK")
        if address := self.call("CONFIG GET grpc")[1].decode():
            socket.create_connection(("127.0.0.1", int(address.split(":")[1]))).close()
        self.process.terminate()
        assert self.process.wait(40) == 0


def replicate(nodes):
    for node in nodes:
        until(lambda: isinstance(node.call(f"SADD n {id(node)}"), int))
    for node in nodes:
        until(lambda: node.call("SCARD n") == len(nodes))


def log_in_new_directory():
    os.mkdir("data1")
    write("data1/node.log", "")
    port = free_port()
    node = Process(f"serve --port {port} --data-dir data1 --log-file data1/messages".split(), "log")
    node.wait_for(lambda: Client(port)("PING") == b"PONG")


def a2db():
    node = Started("serve --replica-id node1 --client-addr 127.0.0.1:9000 --replication-addr 127.0.0.1:9001 --redis-addr 127.0.0.1:6379 --persistence --data-dir ./data")
    node.has("name=node1 grpc=127.0.0.1:9000 peer-port=9001 port=6379 ephemeral=no data-dir=./data").works()
    assert "--replica-id means --name node1" in node.log
    node = Started(f"serve --config {sample('a2db.toml')}", "A2DB_REPLICA_ID=nyc2 A2DB_TYPO=1")
    node.has("name=nyc2 grpc=127.0.0.1:9000 port=6379 data-dir=./kept snapshot-keep=3 repair-interval=60 http=127.0.0.1:9090 http-commands=no").works()
    assert "persistence.format is ignored" in node.log and "unknown variable A2DB_TYPO" in node.log
    nodes = [
        Started("serve --replica-id nyc1 --redis-addr 127.0.0.1:6379 --replication-addr 127.0.0.1:9001 --peer http://127.0.0.1:9002"),
        Started("serve --replica-id lon1 --redis-addr 127.0.0.1:6380 --replication-addr 127.0.0.1:9002 --peer http://127.0.0.1:9001"),
    ]
    replicate([nodes[0].has("ephemeral=yes peer=127.0.0.1:9002"), nodes[1]])
    until(lambda: nodes[0].call("CLUSTER PEERS") == [moved("lon1|127.0.0.1:9002|Alive").encode()])
    assert nodes[0].call("DELETE n absent") == 1 and nodes[0].call("EXISTS n") == 0
    refused = a2("serve --replica-id far --peer http://peer1:9001")
    assert refused.returncode == 6 and "add --peer-secret-file" in refused.stderr, refused


def quotadb():
    line = "serve --node-id {} --bind 127.0.0.1:{} --shards 128 --replication-port {} --peers 127.0.0.1:{},127.0.0.1:{}"
    nodes = [Started(line.format(*row)) for row in ((1, 6380, 6381, 6383, 6385), (2, 6382, 6383, 6381, 6385), (3, 6384, 6385, 6381, 6383))]
    nodes[0].has("node-id=1 bind=127.0.0.1 port=6380 peer-port=6381 ephemeral=yes")
    assert "--shards is ignored" in nodes[0].log
    replicate(nodes)
    section = a2("man a2-switching.7").stdout.partition("Metrics of QuotaDB")[2]
    named = set(re.findall(r"\b(?:redis|a2)_\w+", section))
    served = set(Started("serve --bind 127.0.0.1:6386 --persistence --data-dir kept").call("A2.METRICS").decode().split())
    assert named and named <= served, named - served


def a3store():
    line = "NODE_NUM={0} GRPC_PORT=5005{0} GOSSIP_PORT=800{0} OWN_ADDR=127.0.0.1:5005{0} PEERS=127.0.0.1:50051,127.0.0.1:50052 GOSSIP_PEERS=127.0.0.1:8001,127.0.0.1:8002 REPLICATION_FACTOR=2"
    nodes = [Started("serve", line.format(number)) for number in (1, 2)]
    nodes[1].has("node-id=2 grpc=127.0.0.1:50052 peer-port=8002 data-dir=data/node2")
    nodes[1].has("copies=2 consistency=reachable")
    replicate(nodes)
    # The data is spread, and these keys are in different slots.
    until(lambda: nodes[0].call("MSET a 1 b 2") == b"OK" and nodes[0].call("DELETE a b") == 2)


def atlas():
    node = Started("start --node-id node1 --address localhost:8080 --region-id 1 --data-dir ./data", "A2_PORT=6379")
    node.has("name=node1 grpc=127.0.0.1:8080 region=1 data-dir=./data strong=0:").works()
    node = Started(f"start --config {sample('atlas.yaml')}", "ATLAS_REGION_ID=3")
    node.has("name=atlas-node-1 grpc=127.0.0.1:8080 region=3 data-dir=./kept grpc-read=nearest port=6379 strong=0:")
    until(lambda: node.call("A2.READY") == b"OK")
    fields = node.call("A2.KEYSPACE INFO db0")
    assert fields[fields.index(b"commit-requested") + 1] == b"local", fields
    node.works()
    node = Started("start --config atlas.yaml", "ATLAS_REGION_ID=3 ATLAS_WRITE_STRATEGY=global")
    until(lambda: "keeps its local commits" in node.log)
    # A keyspace that begins without three nodes in a region gains voters, and moves into the first such region.
    first = Node("--strong 0: --strong-commit local --region eu", 11)
    until(lambda: first.call("SET k v") == b"OK")

    def voters():
        fields = first.call("A2.KEYSPACE INFO db0")
        return sorted(voter[voter.index(b"node") + 1] for voter in fields[fields.index(b"voters") + 1])

    for joining, expected in ({12: "us", 13: "asia"}, [11, 12, 13]), ({14: "eu", 15: "eu"}, [11, 14, 15]):
        for number, region in joining.items():
            Node(f"--region {region} --peer 127.0.0.1:{first.peer_port}", number)
        until(lambda: voters() == expected)


def fetch(path, token=None):
    request = urllib.request.Request(f"http://127.0.0.1:{ports[8080]}{path}", headers={"Authorization": "Bearer " + token} if token else {})
    try:
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))
    except urllib.error.HTTPError as error:
        return error.code


def crkv():
    node = Started(f"serve --config {sample('crkv.json', 'node1-config.json')} --port 6379 --http-port 8080", password="secret")
    node.has("name=node1 port=6379 http=127.0.0.1:8080 cluster=shop maxclients=1000 maxmemory=1073741824 data-dir=./kept")
    node.has("log-segment-bytes=2097152 snapshot-after-bytes=6291456")
    node.call("ACL SETUSER reader on >pass ~* +@all -@admin")
    assert [fetch(path, token) for path in ("/stats", "/config") for token in (None, "reader:pass")] == [401, 403] * 2
    settings = fetch("/config", "secret")
    # The default of this option is the same word as the password.
    assert settings.pop("peer-admission") == "secret"
    assert settings["maxclients"] == 1000 and "secret" not in settings.values() and "requirepass" not in settings
    assert fetch("/stats", "secret")["tcp_port"] == ports[6379] and "secret" not in node.log.replace("peer-secret", "")
    assert fetch("/config/get/cluster", "secret") == {"result": ["cluster", "shop"]}
    node.works()


def files():
    def options(path):
        checked = a2(f"serve --config {path} --check-config --json")
        assert checked.returncode == 0, checked
        return {name: option["value"] for name, option in json.loads(checked.stdout)["options"].items()}

    defaults = options(write("empty.yaml", ""))
    for name in "a2.toml", "a2.json", "a2.yaml":
        subprocess.run([BINARY, "serve", "--generate-config"], stdout=open(name, "w"), check=True)
        assert open(name).read() == a2(f"serve --generate-config --format {name[3:]}").stdout and options(name) == defaults
        assert options(write(name, re.sub(r"(?m)^( *)# ([a-z-]+(: | = ))", r"\1\2", open(name).read()))) == defaults
    own = options(write("own.yml", "port: &p 7\ntimeout: *p\nnetwork:\n  bind: [127.0.0.1, '::1']\nrequirepass: 0123\nmemory: {maxmemory: 2mb}"))
    assert (own["port"], own["timeout"], own["bind"], own["maxmemory"]) == (7, 7, ["127.0.0.1", "::1"], 2 << 20)
    for name, text, lines in [
        ("bad.toml", "prot = 1\nport = 1\nhz = 0\n[server]\nclient_listen_addr = 'x'", [1, 3, 5]),
        ("bad.json", '{"prot": 1,\n"discovery_mode": "consul",\n"port": 1,\n"max_memory": "x"}', [1, 2, 4]),
        ("bad.yaml", "node:\n  idd: 1\n  id: a\nport: x\nregion:\n  read_strategy: far", [2, 4, 6]),
        ("bad.yaml", "port: 1\nport: 2", [2]), ("bad.yaml", "a:\n\t- b", [2]), ("bad.yaml", "- a", [1]),
        ("bad.yaml", "a: " + "{a: " * 5000, [1]), ("bad.yaml", "bind: [[a]]", [1]), ("bad.yaml", "port: 1\n---\nport: 2", [2]),
    ]:
        refused = a2(f"serve --config {write(name, text)}")
        assert refused.returncode == 6 and [int(line) for line in re.findall(name + r":(\d+)", refused.stderr)] == lines, refused


run(globals())
