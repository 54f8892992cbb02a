#!/usr/bin/python3
"""Operates a spread cluster of real nodes: .ci/spread-operation BINARY quorum|tools. Each takes a few minutes."""
import contextlib, json, os, random, shutil, socket, subprocess, sys, tempfile, threading, time
import redis

BINARY = os.path.abspath(sys.argv[1])
cleanup = contextlib.ExitStack()


def until(condition, what):
    end = time.monotonic() + 300
    while True:
        with contextlib.suppress(redis.RedisError):
            if condition():
                return
        assert time.monotonic() < end, f"not within five minutes: {what}"
        time.sleep(0.3)


def a2(line, status=0):
    run = subprocess.run([BINARY, *line.split()], capture_output=True, text=True, timeout=600)
    print(f"$ a2 {line}\n{(run.stdout + run.stderr)[-1500:]}", flush=True)
    assert status is None or run.returncode == status, f"exit status {run.returncode}"
    return run.stdout + run.stderr


def free_port():
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


class Node:
    def __init__(self, name, number, flags):
        self.port, self.peer_port, self.directory = free_port(), free_port(), f"{name}{number}"
        self.flags = f"""serve --node-id {number} --data-dir {self.directory} --threads 1 --bind 127.0.0.1
            --port {self.port} --peer-port {self.peer_port} --window-bytes 4mb --log-segment-bytes 4mb {flags}"""

    def start(self, peers):
        line = self.flags + "".join(f" --peer 127.0.0.1:{peer.peer_port}" for peer in peers)
        with open(self.directory + ".log", "a") as log:
            self.process = cleanup.enter_context(subprocess.Popen([BINARY, *line.split()], stdout=log, stderr=log))
        cleanup.callback(self.process.kill)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def client(self):
        # A pool would repeat a command after a broken connection.
        connection = redis.Connection(host="127.0.0.1", port=self.port, socket_timeout=60)
        return lambda *words: (connection.send_command(*words), connection.read_response())[1]

    def info(self):
        return redis.Redis(port=self.port, socket_timeout=60).info("placement")


def cluster(name, count, flags):
    nodes = [Node(name, number + 1, flags) for number in range(count)]
    for node in nodes:
        node.start(nodes)
    return nodes


def rest(nodes):
    def is_at_rest(node):
        info = node.info()
        unfinished = info["a2_moves"] + info["a2_plan_pending"] + info["a2_partitions_short"]
        return node.client()("A2.READY") and len(node.client()("A2.PEERS")) >= len(nodes) - 1 and not unfinished

    until(lambda: all(map(is_at_rest, nodes)), "the moves end")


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
        clients = [node.client() for node in nodes]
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
        until(lambda: sum(acknowledged.values()) > before + 100, "writes continue without one node")
        node.start(nodes)
        rest(nodes)
        print(f"{node.directory} was wiped: {sum(acknowledged.values())} acknowledged writes, "
              f"{sum(uncertain.values())} other outcomes, {len(reads)} reads, {len(faults)} wrong", flush=True)
    stop.set()
    for worker in workers:
        worker.join()
    assert not faults, faults[:10]
    for key in keys:
        assert floor[key] <= int(nodes[0].client()("GET", key) or 0) <= acknowledged[key] + uncertain[key], key
    a2(f"console -p {nodes[0].port} :digest")


def tools():
    """Backup, restore into other sizes, undo, comparison and removal. No tool takes a part of the data for all."""
    nodes = cluster("old", 4, "--copies 2")
    rest(nodes)
    first, call = f":{nodes[0].port}", nodes[0].client()
    for number in range(1000):
        call(*[("SET", f"key:{number}", number), ("HSET", f"key:{number}", "f", number)][number % 2])
    assert "every partition has 2 copies" in a2(f"console -p {nodes[0].port} :placement")
    until(lambda: "equal: the copies" in a2(f"console -p {nodes[0].port} :digest", None), "the copies agree")
    assert "1000 keys" in a2(f"console -p {nodes[0].port} :memory").replace(",", "").replace("1.0k", "1000")
    a2("inspect digest " + " ".join(f"--node :{node.port}" for node in nodes))
    a2(f"cluster status --node {first}")

    assert "--cluster" in a2(f"snapshot save --node {first} -o part.a2s", 1)
    a2(f"snapshot save --node {first} --partial -o part.a2s")
    assert "of 256 partitions" in a2("snapshot status part.a2s")
    for line in "export-rdb part.a2s -o part.rdb", "restore part.a2s --as-new-writes --data-dir part":
        assert "--partial" in a2("snapshot " + line, 1)
    assert "1000 keys" in a2(f"snapshot save --node {first} --cluster -o all.a2s")
    assert "1000 keys" in a2(f"snapshot export-rdb {first} --cluster -o all.rdb")
    a2(f"snapshot diff all.rdb {first} --cluster")

    call("FLUSHALL")
    for node in nodes:
        node.client()("WAITAOF", 1, 0, 0)
        assert "did not hold" in a2(f"snapshot restore {node.directory} --until flush --into {first}", 1)
    a2(f"snapshot diff all.a2s {first} --cluster")

    a2(f"cluster remove 4 --node {first} --yes")
    rest(nodes[:3])
    nodes[2].kill()
    until(lambda: "short of 2 copies" in a2(f"console -p {nodes[0].port} :placement", 1), "the loss is noticed")
    a2(f"snapshot diff all.a2s {first} --cluster")
    nodes[1].kill()
    assert "incomplete" in a2(f"snapshot save --node {first} --cluster -o lost.a2s", 3)
    nodes[0].kill()

    a2("snapshot restore all.a2s --as-new-writes --data-dir new1 --node-id 1")
    nodes = cluster("new", 3, "--copies 1 --redirect yes")
    rest(nodes)
    assert all(node.info()["a2_partitions_confirmed"] < 90 for node in nodes)
    a2(f"snapshot diff all.a2s :{nodes[1].port} --cluster")
    for node in nodes:
        node.client()("FLUSHALL")
    a2(f"snapshot restore all.a2s --as-new-writes --into :{nodes[1].port}")
    assert json.loads(a2(f"snapshot diff all.a2s :{nodes[2].port} --cluster --json"))["same"]


with tempfile.TemporaryDirectory() as directory, cleanup:
    os.chdir(directory)
    try:
        {"quorum": quorum, "tools": tools}[sys.argv[2]]()
    except BaseException:
        for name in sorted(name for name in os.listdir() if name.endswith(".log")):
            print(name, open(name).read()[-2000:])
        raise
    print("passed")
