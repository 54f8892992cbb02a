"""Quotas on real nodes. A judge counts an admission only for the time between its request and its reply."""
import pathlib, signal, subprocess, sys, threading, time
from nodes import BINARY, Client, Cluster, Node, a2, info, run, until

PAGE = pathlib.Path(__file__).resolve().parents[3] / "Sources/Tools/Guides/a2-replication.md"


def cluster(flags=""):
    nodes = [Node(flags)]
    nodes += [Node(f"--peer 127.0.0.1:{nodes[0].peer_port} {flags}", number) for number in (2, 3)]
    for node in nodes:
        until(lambda: b"owners:3\r\na2_quota_joining:0\r\na2_quota_isolated:0" in node.call("INFO quotas"))
    return nodes


def manual():
    nodes = cluster("--quota-wait 20000")
    program = PAGE.read_text().split("\n## Quotas\n")[1].split("```python\n")[1].split("```")[0]
    ran = subprocess.run([sys.executable, "-c", program, *(str(node.port) for node in nodes)], capture_output=True, timeout=50)
    assert ran.stdout == b"100 sold, 5 logins\n", ran


def faults():
    nodes = cluster("--fsync no")
    limits = {"brief": (20, 0.3), "long": (20, 3600), "stock": (100, 0)}
    uses, ending, orders = {key: [] for key in limits}, threading.Event(), threading.Semaphore(0)
    for node in nodes:
        for key, (limit, window) in limits.items():
            assert node.call(f"QUOTASET {key} {limit} {window}") == b"OK"

    def buy(node):
        client = Client(node.port)
        while not ending.wait(0.005):
            for key in limits:
                if key != "stock" or orders.acquire(blocking=False):
                    sent = time.monotonic()
                    if client(f"QUOTATAKE 1 {key} WAIT 20")[0] == 0:
                        uses[key].append((sent, time.monotonic()))

    def go_on():
        orders.release(20)
        count = len(uses["brief"])
        until(lambda: len(uses["brief"]) > count + 30)

    buyers = [threading.Thread(target=buy, args=(node,), daemon=True) for node in nodes]
    for buyer in buyers:
        buyer.start()
    for state in "BLOCK", "UP":
        for number in 1, 2:
            nodes[2].call(f"A2.LINK {number} {state}")
        go_on()
    for sign in signal.SIGSTOP, signal.SIGCONT:
        nodes[1].process.send_signal(sign)
        go_on()
    for node in nodes[:2]:
        node.process.kill()
        node.process.wait()
        node.start()
        go_on()
    orders.release(100_000)
    until(lambda: all(node.call("GET stock") == b"0" for node in nodes))
    ending.set()
    for buyer in buyers:
        buyer.join()
    # A kill may take the reply of one sale with it.
    assert 98 <= len(uses["stock"]) <= 100 and len(uses["long"]) <= 20, {key: len(uses[key]) for key in uses}
    for first, _ in uses["brief"]:
        assert sum(first <= sent and answered < first + 0.3 for sent, answered in uses["brief"]) <= 20


def shares_view():
    """The rows of :quota add up to the limit, on spread data too, and name a dead member's share."""
    def rows(node):
        shown = subprocess.run([BINARY, "console", "-p", str(node.port), "-c", ":quota stock"], capture_output=True, text=True).stdout
        return [line.split() for line in shown.splitlines() if line.split()[:1] and line.split()[0].startswith("node-")]

    nodes = Cluster(3, "--copies 2", peers="earlier").nodes
    until(lambda: all(info(node)["a2_moves"] == "0" for node in nodes) and nodes[0].call("QUOTASET stock 50 0") == b"OK")
    # A node that gives up the partition passes its share on.
    until(lambda: len(held := [int(row[1]) for row in rows(nodes[0]) if row[1] != "0"]) == 2 and sum(held) == 50)
    name, tokens = next(row[:2] for row in rows(nodes[0]) if row[1] != "0")
    dead = nodes[int(name.removeprefix("node-")) - 1]
    dead.kill()
    survivor = next(node for node in nodes if node is not dead)
    until(lambda: [name, tokens, "0", "0", "unreachable"] in rows(survivor))


def files():
    node = Node("--fsync no")
    assert [node.call(line) for line in ("QUOTASET stock 9 0", "DECRBY stock 2", "QUOTAINCR rate 5 3600 3")] == [b"OK", 7, 2]
    node.process.kill()
    node.process.wait()
    node.start()
    assert node.call("MGET stock rate") == [b"7", b"2"]
    shown = subprocess.run([BINARY, "console", "-p", str(node.port), "-c", ":quota rate"], capture_output=True, text=True).stdout
    assert "2 left of 5" in shown and "node-1 5 2 3 ok" in " ".join(shown.split()), shown
    other = Node(number=2)
    for line in f"export-rdb redis://127.0.0.1:{node.port} -o left.rdb", f"import-rdb left.rdb --into redis://127.0.0.1:{other.port}":
        ran = a2("snapshot " + line)
        assert ran.returncode == 0, ran
    assert [other.call(line) for line in ("MGET stock rate", "DBSIZE", "TYPE stock")] == [[b"7", b"2"], 2, b"string"]


run(globals())
