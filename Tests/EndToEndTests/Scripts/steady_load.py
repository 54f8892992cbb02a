"""Checks that memory, open files and disk use level off under steady load with expiring keys: steady_load.py BINARY.

Three regions write keys of all types with short TTLs, and never the same name for long. The nodes keep no history for
undo, which by default grows for a day. A strong keyspace compacts its log every 64 MB, so its values are sized for eight
compactions in the run: with fewer, one cycle would look like growth. A2_SECONDS sets the length of the run."""
import contextlib, os, pathlib, time
from nodes import Client, Cluster, SECONDS, run, until

seconds = SECONDS or 3600
FLAGS = "--snapshot-keep-hours 0 --snapshot-after-bytes 4mb --log-segment-bytes 1mb"
# A figure may exceed its earlier peak by 3% and by this much: a few pages, a snapshot in progress, a cycle of the log.
SLACK = {"resident bytes": 4 << 20, "open files": 4, "disk bytes": 6 << 20}
VISITS_PER_SECOND = 5
STRONG_VALUE = "x" * (8 * (64 << 20) // (3 * VISITS_PER_SECOND * seconds))
WRITES = ["INCR K:n", "HSET K:h f 1", "SADD K:s a b", "ZINCRBY K:z 1 a", "RPUSH K:l a", "XADD K:x * f 1", "PFADD K:p a", "APPEND K:t a"]


def figures(node):
    process, disk = pathlib.Path(f"/proc/{node.process.pid}"), 0
    for path in pathlib.Path(f"data{node.number}").rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            disk += path.stat().st_blocks * 512
    resident = int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return dict(zip(SLACK, (resident, len(os.listdir(process / "fd")), disk)))


def visit(node, number):
    """All regions write the same keys, so that they conflict. A new connection each time reveals a leak of sockets."""
    lines = [f"SET session:{node.number}:{number}:{n} {'x' * 200} PX 5000" for n in range(20)]
    lines.append(f"SET strong:{number} {STRONG_VALUE} PX 1000")
    for write in WRITES:
        line = write.replace("K", str(number // 4), 1)
        lines += [line, f"PEXPIRE {line.split()[1]} 5000"]
    client = Client(node.port)
    client.wire.send_packed_command(client.wire.pack_commands([line.split() for line in lines]))
    errors = [reply for _ in lines if isinstance(reply := client.read(), str)]
    client.wire.disconnect()
    assert not errors, errors


def steady():
    nodes = Cluster(3, FLAGS + " --region r{number} --strong-timeout 30000", peers="earlier").nodes
    until(lambda: nodes[0].call("A2.KEYSPACE CREATE s PREFIX strong:") == b"OK")
    start, number, samples = time.monotonic(), 0, []
    while (elapsed := time.monotonic() - start) < seconds:
        for node in nodes:
            visit(node, number)
        number += 1
        if elapsed >= len(samples):
            samples.append([figures(node) for node in nodes])
        time.sleep(max(start + number / VISITS_PER_SECOND - time.monotonic(), 0))
    quarter, growing = len(samples) // 4, []
    for index, node in enumerate(nodes):
        for name, slack in SLACK.items():
            peaks = [max(sample[index][name] for sample in samples[part * quarter :][:quarter]) for part in range(4)]
            print(f"node {node.number}, {name}, the peak of each quarter:", *peaks)
            if peaks[3] > max(peaks[:2]) * 1.03 + slack:
                growing.append(f"node {node.number}: {name}")
    assert not growing, f"still growing: {growing}"
    print(f"level after {number} visits to each node in {seconds} seconds")


run(globals(), "steady")
