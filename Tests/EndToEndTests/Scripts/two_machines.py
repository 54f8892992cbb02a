"""The guide two-machines with a real HAProxy: either machine is killed under load, and returns. Part of .ci/nightly."""
import itertools, re, textwrap, threading, time
from machines import cluster
from nodes import Client, Process, a2, free_port, run, until, write


def start_haproxy(hosts):
    text = textwrap.dedent(re.search(r"cat haproxy.cfg\n(.*?)\n\n", a2("help two-machines").stdout, re.S)[1])
    port = free_port()
    text = hosts[0].local(text).replace(":6380", f":{port}")
    for host, address in zip(hosts, ["10.0.1.5", "10.0.2.5"]):
        text = text.replace(f"{address}:6379 port 9121", f"127.0.0.1:{host.port} port {host.environment['A2_HTTP'].split(':')[1]}")
    Process(["-f", write("haproxy.cfg", text + "\n")], "log-haproxy", ["/usr/sbin/haproxy"])
    return port


def main():
    hosts = cluster("eu", "us")
    port, password = start_haproxy(hosts), open(hosts[0].files + "/password").read().strip()
    numbers, answered, confirmed, done = itertools.count(), [], set(), threading.Event()

    def work():
        while not done.is_set():
            client = Client(port, password=password)
            while not done.is_set() and client("HINCRBY counts", number := next(numbers), 1) == 1:
                answered.append(time.monotonic())
                if (reply := client("WAIT 1 50")) == 1:
                    confirmed.add(number)
                elif reply != 0:
                    break
            time.sleep(0.01)

    def progress(items, count):
        wanted = len(items) + count
        until(lambda: len(items) > wanted)

    workers = [threading.Thread(target=work, daemon=True) for _ in range(4)]
    for worker in workers:
        worker.start()
    for host in hosts * 2:
        progress(confirmed, 1000)
        host.kill()
        progress(answered, 200)
        Process(["serve", "--config", host.files + "/a2.toml"], f"log-{host.name}", variables=host.environment, cwd=host.root)
        until(lambda: host.run("a2 status --wait 30s")[0] == 0)
    progress(confirmed, 1000)
    done.set()
    for worker in workers:
        worker.join()
    until(lambda: hosts[0].run("a2 inspect digest")[0] == 0)
    reply = Client(port, password=password)("HGETALL counts")
    counts = reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2]))
    assert set(counts.values()) == {b"1"} and confirmed <= set(map(int, counts))
    gap = max(later - earlier for earlier, later in itertools.pairwise(sorted(answered)))
    print(f"{len(answered)} increments were answered, {len(confirmed)} confirmed, {len(counts)} counted; the longest gap was {gap:.1f} s")


run(globals(), "main")
