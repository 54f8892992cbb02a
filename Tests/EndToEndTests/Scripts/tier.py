"""Nodes with more data than memory: tier.py BINARY NAME."""
import hashlib, os, socket, subprocess, time, types
from nodes import Client, Cluster, Node, Process, RUNS, a2, cleanup, free_port, info, run, stall_disk, start_redis, until, write

TIER = "--tier-dir tier{number} --tier-size 64mb --maxmemory 8mb"
KEY_COUNT = 6000


def value(index, size=4000):
    return hashlib.shake_128(b"%d" % index).digest(size)


def request(verb, index, size, prefix):
    """Even keys are strings, and odd ones are hashes of four fields."""
    key, text = f"{prefix}{index}", value(index, size)
    if index % 2 == 0:
        return (f"SET {key}", text) if verb == "write" else (f"GET {key}",)
    parts = [part for at in range(4) for part in (at, text[at * size // 4:(at + 1) * size // 4])]
    return (f"HSET {key}", *parts) if verb == "write" else (f"HMGET {key} 0 1 2 3",)


def replies(node, verb, indices, size, prefix):
    for start in range(0, len(indices), 100):
        batch = indices[start:start + 100]
        commands = [(*line.split(), *more) for index in batch for line, *more in [request(verb, index, size, prefix)]]
        node.call.wire.send_packed_command(node.call.wire.pack_commands(commands))
        yield from [(index, node.call.read()) for index in batch]


def fill(node, indices=range(KEY_COUNT), size=4000, prefix="key:"):
    for index, reply in replies(node, "write", indices, size, prefix):
        assert reply in (b"OK", 0, 4), (index, reply)


def check(node, indices=range(KEY_COUNT), size=4000, prefix="key:"):
    for index, reply in replies(node, "read", indices, size, prefix):
        found = b"".join(part or b"" for part in reply) if isinstance(reply, list) else reply
        assert found == value(index, size), (index, str(reply)[:100])


def figure(node, name):
    return int(info(node, "tier")["a2_tier_" + name])


def wait_until_ready(node):
    until(lambda: node.call("A2.READY") == b"OK")


def filled_node(flags=""):
    node = Node(f"{TIER.format(number=1)} {flags}")
    wait_until_ready(node)
    fill(node)
    assert figure(node, "keys") > KEY_COUNT // 2
    return node


def restart_and_join():
    cluster = Cluster(1, "--fsync everysec", peers="earlier", make_node=lambda flags, number, port: Node(
        flags + (" " + TIER.format(number=number) if number != 2 else ""), number, port))
    first = cluster.nodes[0]
    fill(first, range(KEY_COUNT // 2))
    assert first.call("SAVE") == b"OK"
    fill(first, range(KEY_COUNT // 2, KEY_COUNT))
    assert first.call("WAITAOF 1 0 0")[0] == 1
    first.kill()
    first.start()
    wait_until_ready(first)
    assert figure(first, "keys") > KEY_COUNT // 2
    check(first)
    cluster.add()
    third = cluster.add()
    # These writes change keys that are cold on the other nodes.
    for index in range(1, 200, 2):
        assert cluster.nodes[1].call(f"HSET key:{index} more text") == 1
    assert cluster.nodes[1].call("WAIT 2 0") == 2
    for node in cluster.nodes:
        assert node.call("DBSIZE") == KEY_COUNT and node.call("HGET key:199 more") == b"text"
        check(node)
    assert figure(third, "keys") > KEY_COUNT // 2
    addresses = " ".join(f"--node :{node.port}" for node in cluster.nodes)
    until(lambda: a2(f"inspect digest {addresses}").returncode == 0, pause_seconds=0.5)


def strong_keys():
    node = Node(TIER.format(number=1))
    until(lambda: node.call("A2.KEYSPACE CREATE s PREFIX s:") == b"OK")
    fill(node, prefix="s:")
    assert figure(node, "keys") > KEY_COUNT // 2
    node.kill()
    node.start()
    until(lambda: node.call("EXISTS s:0") == 1)
    check(node, prefix="s:")


def migration():
    source = types.SimpleNamespace(port=start_redis())
    source.call = Client(source.port)
    fill(source)
    node = Node(TIER.format(number=1))
    wait_until_ready(node)
    tool(f"migrate redis://127.0.0.1:{source.port} --into :{node.port} --no-input --strong none --watch 0")
    assert figure(node, "keys") > KEY_COUNT // 2 and node.call("A2.READ LOCAL") == b"OK"
    check(node)


def stalled_reads():
    stall_disk("STILL_TIER_WHILE")
    node = filled_node("--threads 1")
    assert node.call("SET small value") == b"OK"
    # A value that is spilled while the MGET waits for the others would be loaded as it runs.
    until(lambda: int(info(node, "memory")["used_memory"]) < 0.9 * (8 << 20) - 1024)
    write("still", "")
    waiting = Client(node.port)
    keys = [f"key:{index}" for index in range(0, 400, 2)]
    waiting.send("MGET", *keys)
    for _ in range(200):
        assert node.call("GET small") == b"value" and node.call("EXISTS", *keys) == len(keys)
    assert not waiting.wire.can_read(0)
    os.remove("still")
    assert waiting.read() == [value(index) for index in range(0, 400, 2)]
    assert figure(node, "blocking_loads") == 0
    # A write waits for its quorum while the next command of its pipeline waits for the tier.
    assert waiting("A2.CONSISTENCY QUORUM") == b"OK"
    indices = range(400, 800, 2)
    commands = [("SET", "small", "other"), ("MGET", *(f"key:{index}" for index in indices))]
    waiting.wire.send_packed_command(waiting.wire.pack_commands(commands))
    assert waiting.read() == b"OK" and waiting.read() == [value(index) for index in indices]


def documents():
    """Building an index, returning and deleting its documents, and exporting a snapshot all read ahead."""
    node = Node(TIER.format(number=1))
    wait_until_ready(node)
    texts = [b'{"n":%d,"text":"%s"}' % (index, value(index, 1500 * (1 + index % 2)).hex().encode()) for index in range(3000)]
    for index, text in enumerate(texts):
        assert node.call(f"JSON.SET doc:{index} $", text) == b"OK"
    assert figure(node, "keys") > len(texts) // 3
    assert node.call("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC") == b"OK"
    found = node.call("FT.SEARCH i * SORTBY n LIMIT 0 100")
    assert found[0] == len(texts) and [row[-1] for row in found[2::2]] == texts[:100]
    tool(f"snapshot save --node :{node.port} -o saved.a2s")
    assert node.call("FT.DROPINDEX i DD") == b"OK" and node.call("DBSIZE") == figure(node, "keys") == 0
    # Upkeep can spill a value between the listing of the cold ones and their use.
    assert figure(node, "blocking_loads") < 50


def absent_member():
    """Edited documents and counted hashes still spill. Strings that have replaced a deleted HyperLogLog cannot, and
    must not cost the keys that are in the tier."""
    first, second = Cluster(2, TIER, peers="earlier").nodes
    fill(first)
    for index in range(3000):
        assert first.call(f"PFADD count:{index} a") == 1
    assert first.call("WAIT 1 0") == 1
    second.kill()
    for index in range(2500):
        assert first.call(f"JSON.SET doc:{index} $", b'["%s",0]' % value(index, 2000).hex().encode()) == b"OK"
        assert first.call(f"JSON.SET doc:{index} $[1] 1") == b"OK"
    first.stop()
    first.start()
    assert int(info(first)["used_memory"]) < 8 << 20
    until(lambda: first.call("SET after value") == first.call("CONFIG SET maxmemory-policy allkeys-lru") == b"OK")
    for index in range(1, KEY_COUNT, 2):
        assert first.call(f"HINCRBY key:{index} n 1") == 1
    assert int(info(first)["evicted_keys"]) == 0 and first.call("HINCRBY key:1 n 1") == 2
    check(first)
    for index in range(1, KEY_COUNT, 2):
        assert first.call(f"HINCRBYFLOAT key:{index} x 0.5") == b"0.5"
    assert int(info(first)["evicted_keys"]) == 0
    check(first)
    for index in range(3000):
        first.call(f"DEL count:{index}")
        assert first.call(f"SET count:{index}", value(index)) == b"OK"
    until(lambda: "before they can move to its tier" in str(first.call("A2.HEALTH")))
    assert int(info(first)["evicted_keys"]) > 0
    check(first, range(0, KEY_COUNT, 2))


def sequential_reads():
    """A snapshot reads the file in long runs, and the figure of the ineligible memory follows deletions."""
    node = Node("--tier-dir tier --tier-size 256mb --maxmemory 32mb --threads 1")
    wait_until_ready(node)
    fill(node, range(40_000), size=1000, prefix="{tag}")

    def read_bytes():
        return int(dict(line.split(": ") for line in open(f"/proc/{node.process.pid}/io"))["read_bytes"])
    before = read_bytes()
    # The other tests may leave the snapshot little time.
    assert Client(node.port, timeout_seconds=600)("SAVE") == b"OK"
    assert read_bytes() - before < 2 * figure(node, "bytes"), (read_bytes() - before, figure(node, "bytes"))
    assert node.call("FLUSHALL") == b"OK" and node.call("SETRANGE huge 9000000 x") == 9000001
    until(lambda: 9000000 < figure(node, "ineligible_bytes") < 14000000)


def start_without_the_tier():
    """A start that does not fit answers LOADING while it tries to make room, and then names the limit that it needs."""
    http_port = free_port()
    node = Node(TIER.format(number=1).replace("64mb", "512mb"), is_plain=True)
    for index in range(400):
        assert node.call(f"SET key:{index}", b"v" * 500_000) == b"OK"
    node.stop()
    node.flags = f"serve --data-dir data1 --port {node.port} --peer-port {node.peer_port} --http-port {http_port} --memory-limit 200mb".split()
    Process.start(node)
    node.wait_for(lambda: "%)" in str(Client(node.port)("GET key:0")))
    with socket.create_connection(("127.0.0.1", http_port)) as probe:
        probe.sendall(b"GET /healthz HTTP/1.1\r\n\r\n")
        assert b"200 OK" in (answer := probe.recv(4096)) and b"LOADING" in answer, answer
    assert node.process.wait() != 0
    node.flags[-1] = node.log.split("give it about ")[1].split(",")[0]
    node.start()
    assert node.call("DBSIZE") == 400


def flipped_bit():
    node = filled_node()
    assert node.call("WAITAOF 1 0 0")[0] == 1
    with open("tier1/values.a2t", "r+b") as file:
        stored = file.read()
        index, offset = next((index, at) for index in range(0, KEY_COUNT, 2) if (at := stored.find(value(index))) > 0)
        file.seek(offset + 100)
        file.write(bytes([stored[offset + 100] ^ 1]))
        file.flush()
        os.fsync(file.fileno())
    assert node.call(f"GET key:{index}") == "closed"
    assert node.process.wait() == 1 and "is damaged" in node.log
    node.start()
    wait_until_ready(node)
    check(node)


def full_tier():
    node = Node("--tier-dir tier --tier-size 4mb --maxmemory 8mb")
    wait_until_ready(node)
    count = 0
    while (reply := node.call(*request("write", count, 4000, "key:"))) in (b"OK", 4):
        count += 1
    assert "maxmemory" in reply and figure(node, "full") == 1, reply
    check(node, range(count))
    assert node.call("DEL", *(f"key:{index}" for index in range(count // 2))) == count // 2
    until(lambda: node.call("SET after value") == b"OK")
    check(node, range(count // 2, count))
    assert node.call("CONFIG SET maxmemory-policy allkeys-lru") == b"OK"
    fill(node)
    assert int(info(node)["evicted_keys"]) > 0


# The remaining scenarios need a release build. A2_RUNS is their number of megabytes.


class Large:
    """Values of 1 KB, and nodes whose memory is limited to three sixteenths of them."""

    def __init__(self, megabytes):
        megabytes = RUNS or megabytes
        self.limit = megabytes * 3 // 16
        self.keys = range(megabytes << 10)
        self.flags = f"--tier-dir tier{{number}} --tier-size {megabytes * 3}mb --maxmemory {self.limit}mb"
        self.start = time.monotonic()

    def report(self, step, node):
        patiently(lambda: node.call("A2.READY") == b"OK")
        with open(f"/proc/{node.process.pid}/status") as status:
            peak = next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) >> 10
        print(f"{time.monotonic() - self.start:4.0f} s, {step}: at most {peak} MB resident,",
              f"{figure(node, 'keys')} keys in the tier, {figure(node, 'blocking_loads')} blocking loads", flush=True)
        assert peak < self.limit + 256

    def fill(self, node, every=1, prefix="key:"):
        """Writes what `fill` does through a bare socket, because redis-py is slower than the server."""
        keys = self.keys[::every]
        with socket.create_connection(("127.0.0.1", node.port)) as link, link.makefile("rb") as replies:
            for start in range(0, len(keys), 1000):
                batch = keys[start:start + 1000]
                link.sendall(b"".join(encoded_write(b"%s%d" % (prefix.encode(), index), index) for index in batch))
                for _ in batch:
                    assert (reply := replies.readline()) in (b"+OK\r\n", b":0\r\n", b":4\r\n"), reply

    def check(self, node, prefix="key:"):
        check(node, self.keys[::101], 1024, prefix)


def encoded_write(key, index):
    text = value(index, 1024)
    if index % 2 == 0:
        return b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$1024\r\n%s\r\n" % (len(key), key, text)
    fields = b"".join(b"$1\r\n%d\r\n$256\r\n%s\r\n" % (at, text[at * 256:(at + 1) * 256]) for at in range(4))
    return b"*10\r\n$4\r\nHSET\r\n$%d\r\n%s\r\n%s" % (len(key), key, fields)


def patiently(condition):
    until(condition, seconds=1800, pause_seconds=0.5)


def tool(line):
    result = a2(line, seconds=1800)
    assert result.returncode == 0, result


def large():
    data = Large(4096)
    cluster = Cluster(1, data.flags, is_plain=True)
    first = cluster.nodes[0]
    wait_until_ready(first)
    data.fill(first)
    data.report("loading", first)
    # This is refused if the writes have begun a snapshot, which serves as well.
    first.call("BGSAVE")
    patiently(lambda: info(first, "persistence")["rdb_bgsave_in_progress"] == "0")
    data.report("a snapshot", first)
    first.kill()
    first.start(seconds=1800)
    data.report("kill -9", first)
    second = cluster.add()
    data.report("a join, on the new node", second)
    data.report("a join, on the donor", first)
    data.check(second)
    second.kill()
    data.fill(first, every=5)
    data.report("a member's absence", first)
    data.check(first)


def increments():
    """Increments that outrun settling wait for it, and neither fail nor evict."""
    nodes = Cluster(3, TIER + " --maxmemory-policy allkeys-lru", peers="earlier").nodes
    fill(nodes[0], range(2 * KEY_COUNT), size=2000)
    for index in range(1, 2 * KEY_COUNT, 2):
        nodes[0].call.send(f"HINCRBY key:{index} n 1")
    assert [nodes[0].call.read() for _ in range(KEY_COUNT)] == [1] * KEY_COUNT and nodes[0].call("WAIT 2 0") == 2
    for node in nodes:
        check(node, range(2 * KEY_COUNT), size=2000)


def large_strong():
    data = Large(1024)
    cluster = Cluster(1, data.flags, is_plain=True)
    first = cluster.nodes[0]
    until(lambda: first.call("A2.KEYSPACE CREATE s PREFIX s:") == b"OK")
    data.fill(first, prefix="s:")
    data.report("loading", first)
    first.kill()
    first.start()
    patiently(lambda: first.call("EXISTS s:0") == 1)
    data.report("kill -9", first)
    data.check(first, "s:")
    others = cluster.add(), cluster.add()
    for node in others:
        patiently(lambda: figure(node, "keys") > len(data.keys) * 3 // 4)
        data.report("a new voter", node)
    data.report("their owner", first)
    data.check(others[0], "s:")


def large_spread():
    data = Large(1024)
    cluster = Cluster(1, data.flags + " --copies 1", is_plain=True)
    first = cluster.nodes[0]
    wait_until_ready(first)
    data.fill(first)
    second = cluster.add()
    patiently(lambda: figure(second, "keys") > 0 and all(info(node)["a2_moves"] == "0" for node in cluster.nodes))
    for node in cluster.nodes:
        data.report("a move", node)
        data.check(node)


def large_migration():
    data = Large(1024)
    source = types.SimpleNamespace(port=start_redis())
    source.call = Client(source.port)
    data.fill(source)
    source.call.wire.disconnect()
    node = Node(data.flags.format(number=1), is_plain=True)
    wait_until_ready(node)
    move = f"migrate redis://127.0.0.1:{source.port} --into :{node.port} --no-input"
    tool(move + " --strong none --watch 1 --yes")
    data.report("a migration", node)
    data.check(node)
    tool(move + " --back --yes")
    data.report("the way back", node)
    data.check(source)


def large_backup():
    data = Large(1024)
    node, target = (Node(data.flags.format(number=number), number, is_plain=True) for number in (1, 2))
    wait_until_ready(node)
    data.fill(node)
    os.mkdir("store")
    tool(f"backup schedule {os.path.abspath('store')} --node :{node.port} --unencrypted")
    data.report("a backup", node)
    node.kill()
    tool(f"backup restore {os.path.abspath('store')} --into :{target.port}")
    data.report("a restore", target)
    assert target.call("DBSIZE") == len(data.keys)
    data.check(target)


def full_file_system():
    """Needs root, for the mount."""
    os.mkdir("tier1")
    subprocess.run("mount -t tmpfs -o size=16m tmpfs tier1".split(), check=True)
    cleanup.callback(subprocess.run, ["umount", "--lazy", os.path.abspath("tier1")])
    cluster = Cluster(2, "", peers="earlier", make_node=lambda flags, number, port: Node(
        flags + (" " + TIER.format(number=1) if number == 1 else ""), number, port))
    node, peer = cluster.nodes
    count = 0
    while (reply := node.call(*request("write", count, 4000, "key:"))) in (b"OK", 4):
        count += 1
    assert "maxmemory" in reply and figure(node, "full") == 1, reply
    fill(peer, range(count, count + 500))
    assert node.call("WAIT 1 0") == 1 and peer.call("WAIT 1 0") == 1 and node.call("WAITAOF 1 0 0")[0] == 1
    node.kill()
    node.start()
    wait_until_ready(node)
    for member in cluster.nodes:
        until(lambda: member.call("DBSIZE") == count + 500)
        check(member, range(count + 500))
    subprocess.run("mount -o remount,size=64m tier1".split(), check=True)
    until(lambda: node.call("SET after value") == b"OK")


run(globals())
