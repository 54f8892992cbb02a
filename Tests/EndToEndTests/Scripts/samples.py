"""Records and reads the samples of a format level: samples.py BINARY record | read | unconverted. See Tests/Samples/README.md."""
import contextlib, json, os, pathlib, select, shutil, socket, subprocess, tarfile, threading, time
from nodes import BINARY, Node, a2, cleanup, free_port, run, until, write

TESTS = pathlib.Path(__file__).resolve().parents[2]
FLAGS = "--cluster samples --copies 1 --log-segment-bytes 1mb"
# In the past for every later run, because a node holds back writes from its future.
RECORDED_AT = 1_750_000_000
FAR = 4_102_444_800

# Each round runs on two nodes that cannot reach each other. K is a hash tag of a partition that node 2 holds.
ROUNDS = [
    (["SET K:string one", "INCRBY K:counter 3", "INCRBYFLOAT K:float 0.5", "APPEND K:text a", "SETBIT K:bits 3 1", "PFADD K:log a b",
      "HSET K:hash a 1 both 1", "HINCRBY K:hash n 2", f"HEXPIREAT K:hash {FAR} FIELDS 1 a", "SADD K:set a both", "ZADD K:zset 1 a 1 both",
      "RPUSH K:list a b c", "GEOADD K:geo 13.4 52.5 berlin", "XADD K:stream 1-1 f a", "XGROUP CREATE K:stream g 0",
      "XREADGROUP GROUP g c STREAMS K:stream >", f"SET K:expiring a EXAT {FAR}", "SET K:contested a", "SADD K:large " + " ".join(map(str, range(600)))],
     ["SET K:string two", "INCRBY K:counter 4", "INCRBYFLOAT K:float 0.25", "APPEND K:text b", "SETBIT K:bits 9 1", "PFADD K:log b c",
      "HSET K:hash b 2 both 2", "HINCRBY K:hash n 5", "SADD K:set b both", "ZADD K:zset 2 b 2 both", "LPUSH K:list x",
      "GEOADD K:geo 2.3 48.9 paris", "XADD K:stream 2-1 f b", "SADD K:contested b"]),
    (["DEL K:counter", "SREM K:set both", "ZINCRBY K:zset 1.5 both", "LPOP K:list", "SETRANGE K:text 3 c", "HDEL K:hash both",
      "XACK K:stream g 1-1", "XADD K:stream 3-1 f c", f"EXPIREAT K:expiring {FAR + 9}", "RENAME K:geo K:places", "PFADD K:log d",
      "SET K:string three", "SREM K:large 7", "MULTI", "INCR K:float2", "SETBIT K:bits 20 1", "EXEC"],
     ["INCR K:counter", "SADD K:set both", "ZINCRBY K:zset 2 both", "LSET K:list -1 y", "APPEND K:text d", "HSET K:hash both 3",
      "XADD K:stream 4-1 f d", f"EXPIREAT K:expiring {FAR + 5}", "GEOADD K:geo 12.5 41.9 rome", "INCRBYFLOAT K:float 1"]),
]
READS = ["MGET K:string K:counter K:float K:float2 K:text K:bits K:expiring", "EXPIRETIME K:expiring", "PFCOUNT K:log",
         "HMGET K:hash a b both n", "HEXPIRETIME K:hash FIELDS 2 a b", "SORT_RO K:set ALPHA", "ZRANGE K:zset 0 -1 WITHSCORES",
         "LRANGE K:list 0 -1", "ZRANGE K:geo 0 -1 WITHSCORES", "ZRANGE K:places 0 -1", "XRANGE K:stream - +", "XPENDING K:stream g",
         "TYPE K:contested", "SCARD K:large", "GET {a2}stock", "ACL USERS", "FCALL_RO answer 0", "A2.DIGEST PARTITIONS"]
# Level 2 has added documents and indexes.
DOCUMENT_ROUNDS = [
    (['JSON.SET K:document $ {"n":1,"s":"a","list":[1.5,null,true],"o":{"x":1}}', "JSON.NUMINCRBY K:document $.n 2", "JSON.ARRAPPEND K:document $.list 4",
      "JSON.SET K:whole $ [1]", "FT.CREATE index ON JSON PREFIX 1 K: SCHEMA $.n AS n NUMERIC $.s AS s TEXT", "FT.ALIASADD alias index"],
     ['JSON.SET K:document $ {"n":1,"s":"a","list":[1.5,null,true],"o":{"x":1}}', 'JSON.STRAPPEND K:document $.s "b"', "JSON.SET K:whole $ [2]"]),
    (["JSON.CLEAR K:document $.o", "JSON.ARRPOP K:document $.list 0", "JSON.NUMINCRBY K:document $.n 0.5", "DEL K:whole"],
     ["JSON.SET K:document $.o.y 2", "JSON.SET K:document $.list[1] {}", "JSON.DEL K:document $.list[2]", "JSON.ARRAPPEND K:whole $ 3"]),
]
DOCUMENT_READS = ["JSON.GET K:document", "JSON.GET K:whole", "FT._LIST"]
# Level 4 has added the deletions that overrule a SET, also those that only a snapshot remembers.
DELETION_ROUNDS = [(["SET K:stale a"], ["DEL K:stale K:absent"]), (["SET K:outdated a"], ["DEL K:outdated"])]
DELETION_READS = ["EXISTS K:stale", "EXISTS K:outdated"]
STRONG_READS = ["A2.GET strong:lock", "LRANGE strong:jobs 0 -1", "HGET strong:hash f"]


def answers(node, lines, tag):
    return {line: repr(node.call(line.replace("K:", tag))) for line in lines}


def perform(node, lines, tag=""):
    for line in lines:
        assert not isinstance(reply := node.call(line.replace("K:", tag)), str), (line, reply)


def stop(node):
    node.process.terminate()
    assert node.process.wait() == 0


class Recorder(threading.Thread):
    """Forwards the advertised address of a node to its peer port. No other test listens at such an address."""

    def __init__(self, number):
        super().__init__(daemon=True)
        self.address, self.links = f"127.0.45.{number}:16379", []
        self.listener = cleanup.enter_context(socket.create_server((f"127.0.45.{number}", 16379)))

    def run(self):
        while True:
            threading.Thread(target=self.forward, args=[self.listener.accept()[0]], daemon=True).start()

    def forward(self, dialler):
        with contextlib.suppress(OSError), dialler, socket.create_connection(("127.0.0.1", self.port)) as acceptor:
            self.links.append(sent := (bytearray(), bytearray()))
            while data := (end := select.select([dialler, acceptor], [], [])[0][0]).recv(1 << 16):
                sent[end is acceptor].extend(data)
                (dialler if end is acceptor else acceptor).sendall(data)


def whole_messages(data):
    at = 0
    while at + 12 <= len(data) and (end := at + 12 + int.from_bytes(data[at : at + 4], "little")) <= len(data):
        at = end
    return bytes(data[:at])


def write_common_data(nodes):
    """Returns a hash tag of a partition that the second node holds."""
    first, second, third = nodes
    held = lambda node: [digest is not None for digest in node.call("A2.DIGEST PARTITIONS")]
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes) and sum(held(second)) + sum(held(third)) == 257)
    assert a2(f"cluster upgrade --yes --node :{first.port}").returncode == 0
    tag = next(tag for tag in ("{%d}" % n for n in range(99)) if not held(third)[first.call("CLUSTER KEYSLOT " + tag) // 64])
    until(lambda: first.call("QUOTASET {a2}stock 90 0") == b"OK")
    perform(first, ["DECRBY {a2}stock 5", "ACL SETUSER shop on >pass ~* +get", "A2.KEYSPACE CREATE s PREFIX strong:", "SET strong:lock a",
                    "RPUSH strong:jobs a b c", "MSET " + " ".join(f"key:{n} {n}" for n in range(100))])
    first.call("FUNCTION LOAD", "#!lua name=l\nredis.register_function{function_name='answer', callback=function() return 42 end, flags={'no-writes'}}")
    until(lambda: b"spare_nodes=1" in second.call("INFO strong"))
    return tag


def agree(first, second):
    until(lambda: all(own in (None, other) for own, other in zip(second.call("A2.DIGEST PARTITIONS"), first.call("A2.DIGEST PARTITIONS"))))


def set_links(first, second, state):
    perform(first, [f"A2.LINK 2 {state}"]), perform(second, [f"A2.LINK 1 {state}"])
    until(lambda: all((b"a2_peers_up:1" in node.call("INFO a2")) == (state == "UP") for node in (first, second)))


def write_conflicts(nodes, rounds, tag):
    """Leaves the third node stopped, and the others apart. Returns the answers of the strong keyspace."""
    first, second, third = nodes
    # While a member is away, nothing settles.
    stop(third)
    # Level 3 has added the takeover, which is left pending.
    perform(first, ["QUOTASET {a2}rate 30 3600"])
    until(lambda: first.call("QUOTATAKE 1 {a2}rate AMOUNT 30") and "takes them over" in first.log)
    set_links(first, second, "BLOCK")
    perform(first, rounds[0][0], tag), perform(second, rounds[0][1], tag)
    set_links(first, second, "UP"), agree(first, second)
    perform(second, ["SAVE"])
    until(lambda: second.call("LPOP strong:jobs") == b"a")
    perform(second, ["HSET strong:hash f 1"])
    strong = answers(second, STRONG_READS, tag)
    set_links(first, second, "BLOCK")
    perform(first, rounds[1][0], tag), perform(second, rounds[1][1], tag)
    return strong


def record():
    # The directory must not count as a copy later, or it would serve nothing before every member has answered.
    shims = [TESTS / f"EndToEndTests/Shims/{name}.c" for name in ("set_clock", "no_birth_time")]
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "shims.so", *shims], check=True)
    write("offset", str(RECORDED_AT - int(time.time())))
    Node.command = ["env", f"LD_PRELOAD={os.getcwd()}/shims.so", "SET_CLOCK_FILE=offset", BINARY]
    recorders, nodes = [Recorder(number) for number in (1, 2, 3)], []
    peers = " ".join(f"--peer {recorder.address}" for recorder in recorders)
    for number, region in (1, "eu"), (2, "us"), (3, "us"):
        nodes.append(Node(f"{FLAGS} --region {region} --advertise {recorders[number - 1].address} {peers}", number))
        recorders[number - 1].port = nodes[-1].peer_port
        recorders[number - 1].start()
    first, second, _ = nodes
    tag = write_common_data(nodes)
    level = dict(zip(*[iter(first.call("A2.FORMAT")[0])] * 2))[b"level-max"]
    rounds = [[sum(parts, []) for parts in zip(*sides)] for sides in zip(ROUNDS, DOCUMENT_ROUNDS, DELETION_ROUNDS)]
    expected = {"tag": tag, "strong": write_conflicts(nodes, rounds, tag)}
    expected["stored"] = answers(second, READS + DOCUMENT_READS + DELETION_READS, tag)
    stop(second)
    folder = TESTS / f"Samples/level-{level}"
    folder.mkdir(exist_ok=True)
    with tarfile.open(folder / "data.tar.gz", "w:gz") as archive:
        archive.add("data2", filter=lambda item: setattr(item, "uname", "") or setattr(item, "gname", "") or item)
    recorders[1].links.clear()
    second.start()
    set_links(first, second, "UP"), agree(first, second)
    expected["merged"] = answers(second, READS + DOCUMENT_READS + DELETION_READS, tag)
    perform(first, ["A2.SYNC 2"])
    until(lambda: b"a2_digest_rounds:0" not in first.call("INFO a2"))
    time.sleep(1)
    stop(second)
    hello = 1
    upstream, downstream = max((link for link in recorders[1].links if link[0][12:13] == bytes([hello])), key=lambda link: len(link[0]))
    (folder / "link-upstream").write_bytes(whole_messages(upstream))
    (folder / "link-downstream").write_bytes(whole_messages(downstream))
    write(folder / "expected.json", json.dumps(expected, indent=1) + "\n")


def expect(node, expected, tag):
    end = time.monotonic() + 40
    while (found := answers(node, expected, tag)) != expected:
        assert time.monotonic() < end, {line: (found[line][:200], reply[:200]) for line, reply in expected.items() if found[line] != reply}
        time.sleep(0.1)


def unpack(folder, name=None):
    name = name or ("converted.tar.gz" if folder.name == "level-1" else "data.tar.gz")
    shutil.rmtree("data2", ignore_errors=True)
    subprocess.run(["tar", "--no-same-owner", "-xzf", folder / name], check=True)


def read():
    folders = sorted(TESTS.glob("Samples/level-*"))
    assert folders, "there are no samples"
    for folder in folders:
        expected = json.loads((folder / "expected.json").read_text())
        unpack(folder)
        for line in "snapshot save --data-dir data2 --partial -o NAME.a2s", "snapshot verify NAME.a2s", "inspect log --data-dir data2":
            assert (done := a2(line.replace("NAME", folder.name))).returncode == 0, done
        node = Node(f"{FLAGS} --region us", 2)
        level = dict(zip(*[iter(node.call("A2.FORMAT")[0])] * 2))[b"level-max"]
        assert [each.name for each in folders] == sorted(f"level-{n + 1}" for n in range(level)), "each level needs its samples"
        expect(node, expected["stored"], expected["tag"])
        if folder.name != "level-1":
            with socket.create_connection(("127.0.0.1", node.peer_port)) as link:
                link.sendall((folder / "link-upstream").read_bytes())
                expect(node, expected["merged"], expected["tag"])
        # The old clock readings on that link have made the node reject writes, and so the recovery of the keyspace.
        node.process.kill(), node.process.wait()
        unpack(folder)
        node.start()
        until(lambda: node.call("A2.KEYSPACE RECOVER s FORCE")[:2] == b"OK")
        expect(node, expected["strong"], expected["tag"])
        node.process.kill(), node.process.wait()
        # A snapshot of any level becomes a directory on which a node starts.
        unpack(folder)
        restored = a2(f"snapshot restore data2/snapshot/{min(os.listdir('data2/snapshot'))} --partial --data-dir {folder.name}2")
        assert restored.returncode == 0, restored
        stop(Node(f"{FLAGS} --region us", 2, prefix=folder.name))


def unconverted():
    """A directory on which release 0.9 ran last is refused by a node and by a tool, and stays as it is."""
    unpack(TESTS / "Samples/level-1", "data.tar.gz")
    files = lambda: {path: path.read_bytes() for path in pathlib.Path("data2").rglob("*") if path.is_file()}
    before = files()
    refusal = a2(f"serve {FLAGS} --region us --port {free_port()} --data-dir data2")
    assert refusal.returncode == 6 and "upgrade to 0.11 first" in refusal.stdout + refusal.stderr, refusal
    assert files() == before
    refusal = a2("snapshot save --data-dir data2 --partial -o refused.a2s")
    assert refusal.returncode != 0 and "upgrade to 0.11 first" in refusal.stderr, refusal


run(globals())
