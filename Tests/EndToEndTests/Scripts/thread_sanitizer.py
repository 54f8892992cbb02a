"""Loads nodes that were built for ThreadSanitizer, and fails if one saw a data race: thread_sanitizer.py BINARY [PART...].

The loads make four event loops contend: few keys, many connections, and commands that touch every partition or the
connections of other loops. With a disk, the log thread and snapshots contend too. Speed does not matter."""
import concurrent.futures, contextlib, glob, os, shlex, subprocess, sys
from nodes import BINARY, Client, Cluster, Node, a2, info, run, until

SCRIPTS = os.path.dirname(os.path.abspath(__file__))
# Far longer than any client needs, so that a node which hangs fails the run.
CLIENT_SECONDS_MAX = 300

MEMORY_LOADS = [
    "-n 30000 -c 40 -P 16 -r 20 -t set,get,incr",
    "-n 2000 -c 20 -P 4 -r 20 -t mset",
    "-n 5000 -c 20 -r 20 -t set,get,incr",
    "-n 20000 -c 20 -P 8 -r 5 APPEND key:__rand_int__ x",
    "-n 20000 -c 20 -P 8 -r 5 EXPIRE key:__rand_int__ 1",
    "-n 20000 -c 20 -P 8 -r 5 DEL key:__rand_int__ counter:__rand_int__",
    "-n 500 -c 8 -d 300000 -r 3 -t set,get",
    """-n 1000 -c 8 -r 20 EVAL "redis.call('sadd', ARGV[1], 1) redis.call('publish', 'c', 1)" 0 set:__rand_int__""",
    """-n 2 -c 1 EVAL "for _ = 1, 5e6 do end redis.call('sadd', 'long', 1)" 0""",
    "-n 1000 -c 8 -r 3 BLMOVE list:__rand_int__ moved LEFT LEFT 0.01",
    "-n 1000 -c 8 -r 3 BLPOP moved list:__rand_int__ 0.01",
    "-n 1000 -c 2 -r 3 LPUSH list:__rand_int__ job",
]
ADMINISTRATION = ["KEYS *", "DBSIZE", "SCAN 0 COUNT 1000", "RANDOMKEY", "INFO", "CLIENT LIST", "CONFIG SET maxmemory 0",
                  "CONFIG RESETSTAT", "MEMORY USAGE key:1", "SLOWLOG GET", "CLIENT PAUSE 1 WRITE", "A2.DIGEST"]
MEMORY_SESSIONS = [
    ["MULTI", "INCR counter:1", "SET key:1 a", "RENAME key:1 key:2", "MGET key:1 key:2 key:3", "EXEC",
     "WATCH key:1", "MULTI", "INCR counter:2", "EXEC"] * 60,
    ["SADD large " + " ".join(map(str, range(1, 17001))), "SUNIONSTORE union large", "RENAME union large"],
    ["CLIENT TRACKING ON", *(f"EXISTS key:{number:012}" for number in range(20))],
    (ADMINISTRATION * 10 + ["FLUSHALL"]) * 4,
]
DISK_LOADS = [
    "-n 10000 -c 40 -P 16 -r 20 -t set,get,incr",
    "-n 2000 -c 20 -P 4 -r 20 -t mset",
    "-n 3000 -c 20 -r 20 -t set,incr",
    "-n 500 -c 8 -d 300000 -r 3 -t set,get",
]
DISK_SESSION = ["BGSAVE", "CONFIG SET appendfsync no", "INCR counter:1", "CONFIG SET appendfsync everysec", "SET key:1 a",
                "CONFIG SET appendfsync always", "INFO persistence", "MULTI", "INCR counter:1", "SET key:1 a", "EXEC",
                "WAITAOF 1 0 1000"] * 20
TIER_LOADS = [
    "-n 8000 -c 20 -P 4 -r 5000 -d 4000 -t set,get",
    "-n 8000 -c 20 -r 5000 APPEND key:__rand_int__ x",
    "-n 3000 -c 8 -r 5000 MGET key:__rand_int__ key:__rand_int__",
    "-n 2000 -c 4 -r 5000 DEL key:__rand_int__",
]
INDEX_LOADS = [
    "-n 5000 -c 8 -r 2000 HSET hash:__rand_int__ text 'common word__rand_int__' number __rand_int__",
    """-n 3000 -c 8 -r 2000 JSON.SET json:__rand_int__ $ '{"text":"common word__rand_int__"}'""",
    "-n 2000 -c 4 -r 2000 PEXPIRE hash:__rand_int__ 100",
    "-n 100 -c 4 FT.SEARCH hashes common SORTBY number",
    "-n 50 -c 4 FT.AGGREGATE hashes * GROUPBY 1 @number REDUCE COUNT 0",
]
INDEX_SESSION = ["FT.CREATE documents ON JSON SCHEMA $.text AS text TEXT", "FT.SEARCH documents word*", "FT.INFO documents",
                 "FT.ALTER documents SCHEMA ADD $.tag TAG", "FT.SEARCH documents common", "FT.DROPINDEX documents"] * 15

pool = concurrent.futures.ThreadPoolExecutor(32)


def run_scenario(script, name):
    subprocess.run([sys.executable, "-B", os.path.join(SCRIPTS, script), BINARY, name], check=True)


def start(flags, number=1):
    node = Node(f"--threads 4 {flags}", number, is_plain=True)
    until(lambda: node.call("PING") == b"PONG")
    return node


def finish(node):
    assert Client(node.port)("PING") == b"PONG", "the node does not answer after the load"
    node.stop()


def start_client(program, node, line="", commands=(), seconds=CLIENT_SECONDS_MAX):
    return pool.submit(subprocess.run, [program, "-p", str(node.port), *shlex.split(line)], capture_output=True,
                       input="".join(command + "\n" for command in commands).encode(), timeout=seconds)


def run_together(node, loads, sessions):
    """None of these clients may lose its connection."""
    clients = [start_client("redis-benchmark", node, "-q " + line) for line in loads]
    clients += [start_client("redis-cli", node, commands=commands) for commands in sessions]
    for client in clients:
        assert client.result().returncode == 0, client.result()


def abandon_monitors(node):
    """Each disconnects in the middle of what it is sent."""
    for _ in range(20):
        monitor = Client(node.port)
        if monitor("MONITOR") == "closed" or any(monitor.read() == "closed" for _ in range(50)):
            return
        monitor.wire.disconnect()


def in_memory():
    node = start("--ephemeral")
    start_client("redis-cli", node, "subscribe c", seconds=5)
    pool.submit(abandon_monitors, node)
    run_together(node, MEMORY_LOADS, MEMORY_SESSIONS)
    # One loop now kills the clients of all loops, so these may fail.
    victim = start_client("redis-benchmark", node, "-q -n 100000 -c 40 -P 16 -r 20 -t set,get,incr")
    for _ in range(20):
        start_client("redis-cli", node, "client kill type normal").result()
    with contextlib.suppress(subprocess.TimeoutExpired):
        victim.result()
    finish(node)


def on_disk():
    """At the second start, several threads load the data."""
    for _ in range(2):
        node = start("--fsync always --window-bytes 1mb --log-segment-bytes 4mb")
        run_together(node, DISK_LOADS, [DISK_SESSION])
        finish(node)


def on_tier():
    """Spilling, loading and cleaning, beside snapshots that read the cold values."""
    node = start("--tier-dir tier --tier-size 64mb --maxmemory 8mb", number=2)
    run_together(node, TIER_LOADS, [["SAVE", "INFO tier", "A2.DIGEST"] * 10])
    assert int(info(node, "tier")["a2_tier_keys"]) > 0
    finish(node)


def with_indexes():
    """Queries run in slices while other loops change the documents and the definitions."""
    node = start("--ephemeral")
    assert node.call("FT.CREATE hashes SCHEMA text TEXT number NUMERIC SORTABLE") == b"OK"
    run_together(node, INDEX_LOADS, [INDEX_SESSION])
    finish(node)


def in_clusters():
    """Peers, voting and runners under faults, then gRPC calls that wait for a quorum."""
    done = a2("bench linearizable --local 3x1 --duration 40s", seconds=None)
    assert done.returncode == 0, done
    run_scenario("calls.py", "three_voters")


def await_agreement(nodes):
    for node in nodes:
        until(lambda: node.call("SET last 1") == b"OK" and node.call(f"WAIT {len(nodes) - 1} 5000") == len(nodes) - 1, CLIENT_SECONDS_MAX)
    until(lambda: len({node.call("A2.DIGEST") for node in nodes}) == 1, CLIENT_SECONDS_MAX, pause_seconds=1)


def merging():
    """Lanes, relays, long merges and anti-entropy, beside the loops and long scripts of the receiving node."""
    cluster = Cluster(0, "--threads 4 --repair-interval 1", peers="earlier", is_plain=True, prefix="merging")
    nodes = [cluster.add(flags=f"--region {region}") for region in ("eu", "us", "us")]
    writer = start_client("redis-benchmark", nodes[0], "-q -n 6400 -c 8 -P 200 -r 500 -t set,incr")
    copier = start_client("redis-cli", nodes[0], commands=MEMORY_SESSIONS[1])
    run_together(nodes[1], MEMORY_LOADS[7:], [ADMINISTRATION * 10])
    assert writer.result().returncode == copier.result().returncode == 0
    # Bulky links in all directions, and then a joiner whose states are large.
    for client in [start_client("redis-benchmark", node, "-q -n 800 -c 4 -P 50 -d 10000 -r 8000 -t set") for node in nodes]:
        assert client.result().returncode == 0
    await_agreement(nodes)
    cluster.peers = "first"
    nodes.append(cluster.add(flags="--region ap"))
    until(lambda: nodes[-1].call("A2.READY") == b"OK", CLIENT_SECONDS_MAX, pause_seconds=1)
    run_together(nodes[0], MEMORY_LOADS[:2], [MEMORY_SESSIONS[1], ["FLUSHALL"]])
    await_agreement(nodes)
    assert int(info(nodes[1])["a2_frames_merged_in_parallel"]) > 0
    for node in nodes:
        finish(node)


def spread():
    """Links that pass from the peer thread to the loops, and the clients that these host."""
    for name in ("commands", "stopped_home"):
        run_scenario("forwarding.py", name)


def operations():
    run_scenario("fleet.py", "missed_rotations")
    run_scenario("backups.py", "directory")
    # A move holds more locks at once than the sanitizer's detector of deadlocks can track.
    os.environ["TSAN_OPTIONS"] += " detect_deadlocks=0"
    run_scenario("migration.py", "sessions")


def races():
    os.environ["TSAN_OPTIONS"] = f"log_path={os.getcwd()}/race exitcode=66 halt_on_error=0 report_thread_leaks=0"
    try:
        for part in in_memory, on_tier, on_disk, with_indexes, merging, in_clusters, spread, operations:
            if part.__name__ in sys.argv[2:] or not sys.argv[2:]:
                part()
    finally:
        reports = [open(path).read() for path in glob.glob("race.*")]
        print(*reports, sep="\n")
    assert not reports, "data races, as reported above"
    print("no data race")


run(globals(), "races")
