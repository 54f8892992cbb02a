"""Nodes with more data than memory: tier.py BINARY NAME."""
import hashlib
from nodes import *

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
        for index in batch:
            node.call.send(*request(verb, index, size, prefix))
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


def stalled_reads():
    stall_disk("STILL_TIER_WHILE")
    node = filled_node("--threads 1")
    assert node.call("SET small value") == b"OK"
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


def peak_megabytes(node):
    with open(f"/proc/{node.process.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) >> 10


def large():
    """A2_RUNS is the number of megabytes. Memory is limited to three sixteenths of that."""
    megabytes = RUNS or 4096
    limit = megabytes * 3 // 16
    keys = range(megabytes << 10)
    cluster = Cluster(1, f"--tier-dir tier{{number}} --tier-size {megabytes * 3}mb --maxmemory {limit}mb", is_plain=True)
    first = cluster.nodes[0]

    def report(step, node):
        until(lambda: node.call("A2.READY") == b"OK", seconds=1800, pause_seconds=0.5)
        print(f"{step}: at most {peak_megabytes(node)} MB resident, {figure(node, 'keys')} keys in the tier", flush=True)
        assert peak_megabytes(node) < limit + 256

    wait_until_ready(first)
    fill(first, keys, 1024)
    report("loading", first)
    until(lambda: info(first, "persistence")["rdb_bgsave_in_progress"] == "0", seconds=1800, pause_seconds=0.5)
    first.call("BGSAVE")
    until(lambda: info(first, "persistence")["rdb_bgsave_in_progress"] == "0", seconds=1800, pause_seconds=0.5)
    report("a snapshot", first)
    first.kill()
    first.start()
    report("kill -9", first)
    second = cluster.add()
    report("a join, on the new node", second)
    report("a join, on the donor", first)
    check(second, keys[::101], 1024)
    second.kill()
    fill(first, keys[::5], 1024)
    report("a member's absence", first)
    check(first, keys[::101], 1024)


run(globals())
