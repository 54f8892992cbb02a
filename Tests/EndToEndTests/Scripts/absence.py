"""Real nodes whose dead members nobody removes: absence.py BINARY losses|kills"""
import collections
import shutil
import threading
import time

from nodes import Client, Cluster, info, run, until

# Enough to use every partition.
KEYS = [f"key{number}" for number in range(2000)]


def settle(nodes, *fields):
    """The fields must stay 0 for a while, because one step of a repair follows the other."""
    def is_done():
        return all(values["a2_" + name] == "0" for values in (info(node, "placement") for node in nodes) for name in fields)

    until(lambda: all(time.sleep(0.3) or is_done() for _ in range(4)), seconds=120)


class Writer(threading.Thread):
    def __init__(self, node):
        super().__init__(daemon=True)
        self.client = Client(node.port)
        self.acknowledged = collections.Counter()
        self.uncertain = collections.Counter()
        self.last_failure = 0
        self.passes = 0
        self.is_running = True
        self.start()

    def run(self):
        while self.is_running:
            for key in KEYS:
                start = time.monotonic()
                reply = self.client("INCR " + key)
                if isinstance(reply, int):
                    self.acknowledged[key] += 1
                elif reply.startswith("UNCERTAIN"):
                    self.uncertain[key] += 1
                if not isinstance(reply, int) or time.monotonic() - start > 2:
                    self.last_failure = time.monotonic()
            self.passes += 1

    def finish_pass(self):
        wanted = self.passes + 2
        until(lambda: self.passes >= wanted, seconds=180)


def losses():
    flags = "--copies 3 --fsync always --replace-after 5 --consistency quorum"
    nodes = Cluster(7, flags, peers="all", is_plain=True).nodes
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes))
    settle(nodes, "plan_pending", "moves", "votes_pending")
    writer = Writer(nodes[0])
    for _ in range(4):
        victim = nodes.pop()
        lost_at = time.monotonic()
        victim.kill()
        shutil.rmtree(victim.directory)
        settle(nodes, "partitions_short", "votes_pending")
        repair_seconds = time.monotonic() - lost_at
        writer.finish_pass()
        outage_seconds = max(writer.last_failure - lost_at, 0)
        print(f"node {victim.number}: last failure after {outage_seconds:.1f} s, repaired after {repair_seconds:.1f} s")
        assert outage_seconds < 10
    writer.is_running = False
    writer.join()
    for key in KEYS:
        assert 0 <= int(nodes[1].call("GET " + key)) - writer.acknowledged[key] <= writer.uncertain[key], key
    print(f"{writer.acknowledged.total()} acknowledged writes are there; {writer.uncertain.total()} were uncertain")


def kills():
    first, second, third = nodes = Cluster(3, "", peers="all", is_plain=True).nodes
    until(lambda: all(node.call("A2.READY") == b"OK" and info(node)["a2_spare_replica_ids"] != "0" for node in nodes))
    third.kill()
    replicas = set()
    for count in range(1, 51):
        second.kill()
        second.start()
        until(lambda: second.call("A2.READY") == b"OK")
        assert second.call("INCR n") == count and second.call("WAIT 1 0") == 1
        replicas.add(info(second)["a2_replica"])
    third.start()
    until(lambda: all(node.call("GET n") == b"50" for node in nodes))
    print(f"50 kills, under {len(replicas)} replica ids")


run(globals())
