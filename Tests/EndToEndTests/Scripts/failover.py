"""The guide failover with the real redis-py and HAProxy: the application's node fails in seven ways, and returns.

Part of .ci/nightly. It needs redis[circuit-breaker] from PyPI. Further arguments select faults."""
import contextlib, itertools, logging, os, pathlib, re, shutil, signal, sys, textwrap, threading, time
import redis
from machines import machine, set_links
from nodes import Process, a2, free_port, run, until, write

OUTAGE_SECONDS_MAX = 5
NAMES = ["eu", "us", "ap"]


def address(name):
    return f"127.0.{NAMES.index(name) + 1}.5"


def start_cluster():
    """Each machine has an address of its own, because the clients expect the same ports on all."""
    for name in NAMES:
        machine(name).environment.update(
            A2_BIND=address(name), A2_TLS_PORT="6379", A2_HTTP=address(name) + ":9121", A2_SENTINEL_PORT="26379",
            A2_SENTINEL_TLS="yes")
    eu = machine("eu")
    eu(f"a2 cluster init --region eu --address {address('eu')} --http-tls")
    for name in NAMES[1:]:
        machine(name)(eu(f"a2 cluster add {name} --quiet") + f" --address {address(name)} --http-tls")
    eu("a2 status --wait 60s")
    for name in "password", "ca.crt":
        shutil.copy(f"{eu.files}/{name}", name)


def from_guide(name):
    text = re.search(rf"cat failover_{name}\n(.*?)\n\n", a2("help failover").stdout, re.S)[1]
    return textwrap.dedent(text).replace("10.0.", "127.0.").replace("/etc/a2", os.getcwd()) + "\n"


def client_from_guide(name):
    exec(from_guide(name), variables := {})
    return variables["client"]


def start_haproxy():
    port = free_port()
    Process(["-f", write("haproxy.cfg", from_guide("haproxy.cfg").replace(":6380", f":{port}"))], "log-haproxy", ["/usr/sbin/haproxy"])
    return redis.Redis(port=port, password=open("password").read().strip(), socket_timeout=1, retry=redis.retry.Retry(redis.backoff.NoBackoff(), 0))


class Application(threading.Thread):
    """Ten times a second, it looks for its last write, and makes another."""

    def __init__(self, name, client):
        super().__init__(daemon=True)
        self.name, self.client, self.node = name, client, None
        self.reset()
        self.start()

    def reset(self):
        self.successes, self.failure_count, self.stale_count = [time.monotonic()], 0, 0

    def run(self):
        last = None
        for number in itertools.count():
            time.sleep(0.1)
            try:
                pipeline = self.client.pipeline() if self.name == "MultiDBClient" else self.client.pipeline(transaction=False)
                pipeline.execute_command("SISMEMBER", self.name, last or 0)
                pipeline.execute_command("SADD", self.name, number)
                pipeline.execute_command("INFO", "a2")
                is_seen, _, facts = pipeline.execute()
            except Exception:
                self.failure_count += 1
                continue
            # A client that leaves a failed node can miss the writes that this had not sent yet.
            self.stale_count += last is not None and not is_seen and facts["a2_region"] == "eu"
            last, self.node = number, facts["a2_region"]
            self.successes.append(time.monotonic())

    def outage_seconds(self):
        return max(later - earlier for earlier, later in itertools.pairwise(self.successes + [time.monotonic()]))


def signal_eu(number):
    for process in machine("eu").processes():
        os.kill(process, number)


def restart_eu():
    eu = machine("eu")
    Process(["serve", "--config", eu.files + "/a2.toml"], "log-eu", variables=eu.environment, cwd=eu.root)


def write_burst(name, megabytes):
    """Returns at the first error."""
    client = redis.Redis(address(name), password=open("password").read().strip(), ssl=True, ssl_ca_certs="ca.crt")
    with contextlib.suppress(redis.ResponseError):
        for number in range(megabytes * 10):
            client.set(f"burst:{number}", os.urandom(100_000))


def fill_disk():
    machine("eu")("a2 console A2.DEBUG DISK FULL")
    write_burst("eu", 10)


def empty_eu():
    machine("eu").kill()
    for path in pathlib.Path(machine("eu").state).iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def replace_eu():
    empty_eu()
    machine("eu")(machine("us")("a2 cluster replace eu --quiet") + f" --address {address('eu')} --http-tls --force")


# How each fault begins, what happens while it lasts, and how it ends.
FAULTS = {
    "dies": (lambda: machine("eu").kill(), 0, restart_eu),
    "freezes": (lambda: signal_eu(signal.SIGSTOP), 100, lambda: signal_eu(signal.SIGCONT)),
    "loses its peers": (lambda: set_links("eu", "BLOCK"), 0, lambda: set_links("eu", "UP")),
    "has a full disk": (fill_disk, 100, lambda: machine("eu")("a2 console A2.DEBUG DISK FREE")),
    "returns after a long absence": (lambda: machine("eu").kill(), 300, restart_eu),
    "returns empty": (lambda: machine("eu").kill(), 0, replace_eu),
    "is expelled": (lambda: machine("us")("a2 console A2.EXPEL eu"), 0, None),
}


def main():
    logging.disable()
    start_cluster()
    clients = {"MultiDBClient": client_from_guide("multidb.py"), "HAProxy": start_haproxy(), "Sentinel": client_from_guide("sentinel.py")}
    applications = [Application(*each) for each in clients.items()]
    is_good = True
    print("| the application's node | " + " | ".join(clients) + " |\n|---|---|---|---|")
    for fault in sys.argv[2:] or FAULTS:
        begin, missed_megabytes, end = FAULTS[fault]
        # A Sentinel client keeps its node, and asks first the Sentinel that has answered last.
        sentinels = clients["Sentinel"].connection_pool.sentinel_manager.sentinels
        sentinels.sort(key=lambda each: each.connection_pool.connection_kwargs["host"])
        clients["Sentinel"].connection_pool.disconnect(inuse_connections=False)
        until(lambda: all(each.node == "eu" for each in applications) or clients["Sentinel"].connection_pool.disconnect(inuse_connections=False))
        for each in applications:
            each.reset()
        began = time.monotonic()
        begin()
        write_burst("us", missed_megabytes)
        time.sleep(max(began + 12 - time.monotonic(), 0))
        if end:
            end()
            until(lambda: machine("us").run("a2 status --wait 30s")[0] == 0 and all(each.node == "eu" for each in applications[:2]), 120)
        cells = [f"{each.outage_seconds():.1f} s, {each.failure_count}" + ", stale" * bool(each.stale_count) for each in applications]
        print(f"| {fault} | " + " | ".join(cells) + " |", flush=True)
        is_good &= all(each.outage_seconds() <= OUTAGE_SECONDS_MAX and not each.stale_count for each in applications)
    assert is_good


run(globals(), "main")
