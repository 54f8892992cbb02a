"""Operates a spread cluster of real nodes: spread_operation.py BINARY quorum|tools. Each takes a few minutes."""
import contextlib, json, random, shutil, threading
import redis
from nodes import Cluster, a2, run, until


def eventually(condition, what):
    def is_met():
        with contextlib.suppress(redis.RedisError):
            return condition()

    print("waiting until", what, flush=True)
    until(is_met, seconds=300, pause_seconds=0.3)


def tool(line, status=0):
    done = a2(line, seconds=600)
    print(f"$ a2 {line}\n{(done.stdout + done.stderr)[-1500:]}", flush=True)
    assert status is None or done.returncode == status, f"exit status {done.returncode}"
    return done.stdout + done.stderr


def client(node):
    """Raises errors. It has no pool, which would repeat a command after a broken connection."""
    connection = redis.Connection(host="127.0.0.1", port=node.port, socket_timeout=60)
    return lambda *words: (connection.send_command(*words), connection.read_response())[1]


def placement(node):
    return redis.Redis(port=node.port, socket_timeout=60).info("placement")


def cluster(name, count, flags):
    flags = f"--threads 1 --window-bytes 4mb --log-segment-bytes 4mb {flags}"
    return Cluster(count, flags, peers="all", is_plain=True, prefix=name).nodes


def rest(nodes):
    def is_at_rest(node):
        info = placement(node)
        unfinished = info["a2_moves"] + info["a2_plan_pending"] + info["a2_partitions_short"]
        return client(node)("A2.READY") and len(client(node)("A2.PEERS")) >= len(nodes) - 1 and not unfinished

    eventually(lambda: all(map(is_at_rest, nodes)), "the moves end")


def quorum():
    """5 nodes with 3 copies lose no acknowledged write and give no stale read, while each is killed and wiped in turn."""
    nodes = cluster("node", 5, "--copies 3 --consistency quorum --fsync always")
    rest(nodes)
    keys = [f"counter:{number}" for number in range(24)]
    acknowledged, uncertain = dict.fromkeys(keys, 0), dict.fromkeys(keys, 0)
    # The reply to the last acknowledged increment. Each key has one writer, so no later value may be lower.
    floor = dict.fromkeys(keys, 0)
    reads, faults, stop = [], [], threading.Event()

    def work(own):
        clients = [client(node) for node in nodes]
        while not stop.wait(0.01):
            key = random.choice(own)
            try:
                value = random.choice(clients)("INCR", key)
                if value <= floor[key]:
                    faults.append((key, value, floor[key]))
                acknowledged[key], floor[key] = acknowledged[key] + 1, value
            except redis.RedisError as error:
                uncertain[key] += not str(error).startswith(("NOQUORUM", "CLUSTERDOWN"))
            with contextlib.suppress(redis.RedisError):
                value = int(random.choice(clients)("GET", key) or 0)
                reads.append(key)
                if not floor[key] <= value <= acknowledged[key] + uncertain[key]:
                    faults.append((key, value, floor[key]))

    workers = [threading.Thread(target=work, args=(keys[start::3],), daemon=True) for start in range(3)]
    for worker in workers:
        worker.start()
    for node in nodes:
        node.kill()
        shutil.rmtree(node.directory)
        before = sum(acknowledged.values())
        eventually(lambda: sum(acknowledged.values()) > before + 100, "writes continue without one node")
        node.start()
        rest(nodes)
        print(f"{node.directory} was wiped: {sum(acknowledged.values())} acknowledged writes, "
              f"{sum(uncertain.values())} other outcomes, {len(reads)} reads, {len(faults)} wrong", flush=True)
    stop.set()
    for worker in workers:
        worker.join()
    assert not faults, faults[:10]
    for key in keys:
        assert floor[key] <= int(client(nodes[0])("GET", key) or 0) <= acknowledged[key] + uncertain[key], key
    tool(f"console -p {nodes[0].port} :digest")


def tools():
    """Backup, restore into other sizes, undo, comparison and removal. No tool takes a part of the data for all."""
    nodes = cluster("old", 4, "--copies 2")
    rest(nodes)
    first, call = f":{nodes[0].port}", client(nodes[0])
    for number in range(1000):
        call(*[("SET", f"key:{number}", number), ("HSET", f"key:{number}", "f", number)][number % 2])
    assert "every partition has 2 copies" in tool(f"console -p {nodes[0].port} :placement")
    eventually(lambda: "nodes agree." in tool(f"console -p {nodes[0].port} :digest", None), "the copies agree")
    assert "1000 keys" in tool(f"console -p {nodes[0].port} :memory").replace(",", "").replace("1.0k", "1000")
    tool("inspect digest " + " ".join(f"--node :{node.port}" for node in nodes))
    tool(f"cluster status --node {first}")

    assert "1000 keys" in tool(f"snapshot save --node {first} -o all.a2s")
    tool(f"snapshot save --node {first} --partial -o part.a2s")
    assert "of 256 partitions" in tool("snapshot status part.a2s")
    for line in "export-rdb part.a2s -o part.rdb", "restore part.a2s --as-new-writes --data-dir part":
        assert "--partial" in tool("snapshot " + line, 1)
    assert "1000 keys" in tool(f"snapshot save --node {first} --cluster -o all.a2s")
    assert "1000 keys" in tool(f"snapshot export-rdb {first} --cluster -o all.rdb")
    tool(f"snapshot diff all.rdb {first} --cluster")

    call("FLUSHALL")
    for node in nodes:
        client(node)("WAITAOF", 1, 0, 0)
        assert "did not hold" in tool(f"snapshot restore {node.directory} --until flush --into {first}", 1)
    tool(f"snapshot diff all.a2s {first} --cluster")

    tool(f"cluster remove 4 --node {first} --yes")
    rest(nodes[:3])
    nodes[2].kill()
    eventually(lambda: "short of 2 copies" in tool(f"console -p {nodes[0].port} :placement", 1), "the loss is noticed")
    tool(f"snapshot diff all.a2s {first} --cluster")
    nodes[1].kill()
    assert "incomplete" in tool(f"snapshot save --node {first} --cluster -o lost.a2s", 3)
    nodes[0].kill()

    tool("snapshot restore all.a2s --as-new-writes --data-dir new1 --node-id 1")
    nodes = cluster("new", 3, "--copies 1 --redirect yes")
    rest(nodes)
    assert all(placement(node)["a2_partitions_confirmed"] < 90 for node in nodes)
    tool(f"snapshot diff all.a2s :{nodes[1].port} --cluster")
    for node in nodes:
        client(node)("FLUSHALL")
    tool(f"snapshot restore all.a2s --as-new-writes --into :{nodes[1].port}")
    assert json.loads(tool(f"snapshot diff all.a2s :{nodes[2].port} --cluster --json"))["same"]


run(globals())
