"""A move from real Redis servers to real nodes, for migration.py and moved_application.py."""
import os, subprocess

import redis
from nodes import BINARY, Cluster, Process, free_port, until, write

PROGRAM = os.environ.pop("A2_REDIS_SERVERS", "redis-server").split(":")[0]


class Redis(Process):
    """Has a configuration file, so that it can stay closed after a restart."""

    def __init__(self, *lines, password=None, is_sentinel=False):
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.client = redis.Redis(host="127.0.0.1", port=self.port, password=password)
        os.mkdir(directory := os.path.abspath(f"redis{self.port}"))
        lines = [f"port {self.port}", "bind 127.0.0.1", f"dir {directory}", *lines]
        lines += [] if is_sentinel else ['save ""', "repl-diskless-sync-delay 0"]
        lines += [f"requirepass {password}", f"masterauth {password}"] if password else []
        path = write(f"{directory}/redis.conf", "\n".join(lines) + "\n")
        super().__init__([path] + ["--sentinel"] * is_sentinel, f"log{self.port}", [PROGRAM])

    def start(self):
        super().start()
        self.wait_for(self.answers)

    def answers(self):
        try:
            return self.client.ping()
        except redis.RedisError:
            return False

    @property
    def is_closed(self):
        return self.client.config_get("min-replicas-to-write")["min-replicas-to-write"] != "0"


def start_under_sentinel(*lines):
    """Returns the primary, its replica, and a Sentinel that knows them as "main"."""
    primary = Redis(*lines)
    replica = Redis(*lines, f"replicaof 127.0.0.1 {primary.port}")
    until(lambda: replica.client.info("replication")["master_link_status"] == "up")
    sentinel = Redis(f"sentinel monitor main 127.0.0.1 {primary.port} 1", is_sentinel=True)
    until(lambda: any(each.get("master-link-status") == "ok" for each in sentinel.client.sentinel_slaves("main")))
    return primary, replica, sentinel


class Move:
    def __init__(self, source, count=1, flags="", tool_flags="--watch 0", **options):
        self.nodes = Cluster(count, flags, peers="all", **options).nodes
        self.await_nodes()
        self.line = f"migrate {source} --into redis://127.0.0.1:{self.nodes[0].port} {tool_flags}"

    def await_nodes(self):
        for node in self.nodes:
            until(lambda: node.call("A2.READY") == b"OK" and f"a2_peers_up:{len(self.nodes) - 1}".encode() in node.call("INFO everything"))

    def begin(self, flags):
        return subprocess.Popen([BINARY, *self.line.split(), *flags.split()], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True)

    def __call__(self, flags="", status=0, is_strict=False):
        """Runs the tool. On a busy machine a switch may take too long, and is then undone and repeated."""
        for _ in range(5):
            tool = self.begin(flags)
            output = tool.communicate(timeout=150)[0]
            # Most tests keep a connection to the source, to see that the switch closes it.
            if "would reject the writes of these clients" in output and not is_strict:
                flags += " --ignore-obstacles"
            elif tool.returncode == status or "a2: not switched" not in output:
                break
        assert tool.returncode == status, output
        return output

    @property
    def status(self):
        reply = self.nodes[0].call("A2.MIGRATION STATUS")
        return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2]))
