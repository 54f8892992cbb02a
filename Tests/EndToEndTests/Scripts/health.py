"""Stages incidents on real nodes, and checks that every display gives the same code: health.py BINARY NAME.

The gate runs a few, without a bound on time. `incidents` and `healthy_load` are part of .ci/nightly."""
import contextlib, json, os, pathlib, re, resource, shutil, signal, socket, subprocess, tarfile, threading, time, timeit, urllib.request
from nodes import BINARY, Client, Cluster, Node, SECONDS, a2, cleanup, free_port, info, run, start_redis, until, write

DETECTION_SECONDS_MAX = 15


def start(count=2, flags=""):
    def make_node(flags, number, peer_port, **options):
        port = free_port()
        node = Node(f"{flags} --http 127.0.0.1:{port} --http-tls no --log-segment-bytes 1mb", number, peer_port, **options)
        node.get = lambda path: urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=40).read().decode()
        return node

    nodes = Cluster(count, flags, peers="earlier", make_node=make_node).nodes
    await_health(nodes[0])
    return nodes


def await_health(node):
    ended = a2(f"cluster status :{node.port} --wait 40s")
    assert ended.returncode == 0, ended


def named(flat):
    return dict(zip(flat[::2], flat[1::2]))


def findings(node):
    """As the status page gets them."""
    return [named(each) for each in named(json.loads(node.get("/v1/status"))[3]["result"])["findings"]]


def expect(node, code, evidence="", status=1):
    """Returns the seconds until all displays, asked at `node`, have shown the code."""
    began = time.monotonic()
    until(lambda: any(each["code"] == code and evidence in each["evidence"] for each in findings(node)), pause_seconds=0.2)
    until(lambda: f'a2_health_finding{{code="{code}"' in node.get("/metrics"))
    assert f'a2_health_finding{{code="{code}"}}' in a2("generate alerts").stdout

    def shows(tool):
        ended = a2(f"{tool} --node :{node.port} --json")
        return code in [each["code"] for each in json.loads(ended.stdout)["findings"]] and ended.returncode == status

    for tool in "top", "cluster status", "inspect doctor":
        until(lambda: shows(tool))
    return time.monotonic() - began


def paste(node, code):
    """Runs the command that a2 status gives for a finding, in a shell, and returns its output."""
    lines = a2(f"status -p {node.port}").stdout.split(f": {code} on ")[1].splitlines()
    command = next(line for line in lines if line.startswith("    a2 "))
    shown = {each["code"]: each["next"] for each in reversed(json.loads(a2(f"top -p {node.port} --json").stdout)["findings"])}
    assert shown.get(code, command).endswith(command.strip()), shown
    ended = subprocess.run(f'a2() {{ "{BINARY}" "$@"; }}; {command}', shell=True, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    assert ended.returncode in (0, 1) and not ended.stderr, ended
    assert code in a2(f"help {code}").stdout
    return ended.stdout


def ends(node, code):
    until(lambda: code not in [each["code"] for each in findings(node)])


def repeating(client, commands, pause_seconds=0.05):
    def send():
        client.wire.send_packed_command(client.wire.pack_commands(commands))
        for _ in commands:
            client.read()

    return in_background(send, pause_seconds)


@contextlib.contextmanager
def in_background(step, pause_seconds):
    stop = threading.Event()

    def repeat():
        while not stop.wait(pause_seconds):
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set(), thread.join()


def slow_script():
    """The script's node goes on replicating the other partitions, and answers INFO and the metrics."""
    first, second = start(2, "--script-time-limit 0")
    assert first.call("SET held 0") == b"OK" and first.call("WAIT 1 0") == 1
    runner = Client(second.port)
    runner.send("EVAL", "redis.call('DEL', KEYS[1]) while true do end", 1, "held")
    until(lambda: "commands-slow" in str(findings(first)))
    first.call("SET held 1"), first.call("SET unrelated 1")
    until(lambda: second.call("GET unrelated") == b"1")
    seconds = expect(second, "commands-slow")
    assert info(second)["db0"].startswith("keys=2,") and first.call("WAIT 1 1") == 0
    assert paste(first, "commands-slow") == "OK\n" and first.call("WAIT 1 0") == 1
    until(lambda: second.call("GET held") == b"1")
    return seconds


def busy_digest():
    first, second = start(2, "--repair-interval 3600")
    line = f"inspect digest --node :{first.port}"
    until(lambda: first.call("A2.KEYSPACE CREATE v PREFIX v:")[:2] == b"OK")
    assert first.call("SET {s}damaged good") == b"OK" and first.call("WAIT 1 0") == 1
    with repeating(Client(first.port), [("INCR", "{s}busy")], pause_seconds=0.001):
        until(lambda: "All 2 nodes agree" in (ended := a2(line)).stdout and ended.returncode == 0)
        second.call("A2.DEBUG CORRUPT {s}damaged")
        until(lambda: re.search("diverged in 1 key.*damaged +diverged", (ended := a2(line)).stdout, re.S) and ended.returncode == 1)
    second.kill()
    ended = a2(line + " --json")
    assert ended.returncode == 1 and json.loads(ended.stdout)["not_compared"] == ["node-2"], ended


def dead_node():
    first, second = start()
    second.kill()
    seconds = expect(first, "node-unreachable", "node-2")
    # These nodes have no configuration file, which a2 cluster replace would need.
    assert any("--node-id 2 and an empty data directory" in each["next"] for each in findings(first))
    shutil.rmtree(second.directory), second.start()
    ends(first, "node-unreachable")
    return seconds


def memory_full():
    first, second = start(flags="--maxmemory 2mb")
    until(lambda: second.call("RPUSH list", "x" * 50_000) not in range(1000))
    seconds = expect(first, "memory-full")
    assert "list" in paste(first, "memory-full")
    return seconds


def full_cache():
    first, second = start(flags="--maxmemory 4mb --maxmemory-policy allkeys-lru")
    for number in range(1000):
        assert first.call(f"SET page:{number}", "x" * 8000) == b"OK"
    assert int(info(first)["evicted_keys"]) > 0
    await_health(second)
    assert not findings(second) and "\na2_healthy 1" in second.get("/metrics")
    assert [a2(f"{tool} :{first.port}").returncode for tool in ("top", "inspect doctor")] == [0, 0]
    return 0


def hot_key():
    first, second = start()
    with repeating(second.call, [("GET", "hot" if number < 76 else number) for number in range(100)]):
        seconds = expect(first, "hot-key", status=0)
        assert "hot" in paste(first, "hot-key")
    return seconds


def big_key():
    first, second = start()
    for number in range(100):
        second.call(f"SET small:{number} v"), second.call(f"HSET big {number}", "x" * 60_000)
    return expect(first, "big-key", status=0)


def failing_commands():
    first, second = start()
    second.call("HSET h f v"), second.call("ACL SETUSER shop on >pass ~* +@all")
    with repeating(second.user("shop"), [("INCR", "h")] * 22 + [("GET", "k")] * 3):
        seconds = expect(first, "commands-failing", "WRONGTYPE for INCR from 127.0.0.1 of user shop")
    assert "WRONGTYPE" in paste(first, "commands-failing")
    return seconds


def refusing_node():
    first, second = start(flags="--maxclients 20")
    for _ in range(25):
        cleanup.enter_context(socket.create_connection(("127.0.0.1", second.port), source_address=("127.0.0.9", 0)))
    return expect(first, "connections-refused", "from 127.0.0.9")


def certificate():
    first, second = start()
    write("ca.conf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\n[any]\ncommonName=supplied\n")
    write("index", "")
    end = time.time() + 20
    dates = [time.strftime("%y%m%d%H%M%SZ", time.gmtime(moment)) for moment in (end - 86400, end)]
    subprocess.run(
        "openssl req -new -key certificates/localhost.key -subj /CN=localhost -out request && openssl ca -batch -config ca.conf -in request "
        f"-cert certificates/ca.crt -keyfile certificates/ca.key -startdate {dates[0]} -enddate {dates[1]} -out short.crt",
        shell=True, check=True, capture_output=True)
    assert second.call("CONFIG SET tls-cert-file short.crt") == b"OK"
    seconds = expect(first, "certificate-expiring")
    until(lambda: time.time() > end)
    return max(seconds, expect(first, "certificate-expiring", "has expired"))


def lost_quorum():
    first, *others = start(3)
    until(lambda: first.call("A2.KEYSPACE CREATE s PREFIX s: VOTERS node-1 node-2 node-3") == b"OK")
    await_health(first)
    for node in others:
        node.kill()
    for node in others:
        shutil.rmtree(node.directory + "/strong"), node.start()
    seconds = expect(first, "keys-unavailable")
    assert first.call("A2.READY") == b"OK"
    return seconds


def lag():
    first, second = start()
    for milliseconds in range(500, 6001, 500):
        assert second.call(f"A2.LINK 1 DELAY {milliseconds}") == b"OK"
        until(lambda: int(info(second, "a2")["a2_lag_max_ms"]) >= milliseconds)
    seconds = expect(first, "replication-lag")
    assert re.match(r"node-. is .* s behind node-.", paste(first, "replication-lag"))
    return seconds


def slow_commands():
    first, second = start()
    # Until the command takes long with this build. A single slow reply may be a stall of the machine.
    while not all(timeit.timeit(lambda: second.call("LCS a a LEN"), number=1) >= 0.15 for _ in range(3)):
        second.call("APPEND a", "ab" * 100)
    with repeating(second.call, [("LCS", "a", "a", "LEN")]):
        seconds = expect(first, "commands-slow", "LCS")
        assert "LCS" in paste(first, "commands-slow")
    return seconds


def differing_settings():
    first, second = start()
    second.call("CONFIG SET fsync always")
    seconds = expect(first, "settings-differ", "'always' on node-2", status=0)
    assert "always" in paste(first, "settings-differ")
    return seconds


def paused_node():
    first, second = start()
    blocked, writer = Client(second.port), Client(second.port)
    blocked.send("BLPOP", "nothing", 0)
    until(lambda: info(second)["blocked_clients"] == "1")
    second.call("CLIENT PAUSE 600000 WRITE"), writer.send("SET", "k", "v")
    seconds = expect(first, "clients-waiting", "CLIENT PAUSE")
    expect(first, "clients-waiting", "1 client without a reply")
    assert paste(first, "clients-waiting") == "OK\n" and writer.read() == b"OK"
    ends(first, "clients-waiting")
    assert 'a2_client_wait_seconds_bucket{le="1.024"}' in (text := second.get("/metrics"))
    assert float(re.search(r"a2_client_wait_seconds_sum (.*)", text)[1]) > 2.5
    return seconds


def slow_strong_writes():
    first, *others = start(3)
    until(lambda: first.call("A2.KEYSPACE CREATE s PREFIX s:") == b"OK")
    await_health(first)
    for number, other in enumerate(others, 2):
        first.call(f"A2.LINK {number} DELAY 350"), other.call("A2.LINK 1 DELAY 350")
    with repeating(Client(first.port), [("INCR", "s:n")]):
        seconds = expect(first, "clients-waiting", "strong keyspace")
        assert "behind" in paste(first, "clients-waiting")
    return seconds


def crowded_node():
    """Beyond maxclients, only the commands of an administrator run. Clients from before a lower limit leave it room."""
    first, second = start(flags="--maxclients 40")
    second.call("ACL SETUSER app on >pass ~* +@all -@admin")
    leaked = [Client(second.port) for _ in range(36)]
    assert all(client("CLIENT SETNAME leaky") == b"OK" for client in leaked)
    seconds = expect(first, "running-out", "that maxclients allows")
    assert second.call("CONFIG SET maxclients 10") == b"OK"
    expect(first, "connections-refused")
    assert "leaky" in paste(first, "connections-refused")
    for lines in ["SET k v"], ["INFO", "GET k"], ["INFO", "MULTI"], ["AUTH app pass", "CONFIG SET maxclients 99", None]:
        client = Client(second.port)
        replies = [client(line) if line else client.read() for line in lines]
        assert replies[-1] == "closed" and info(second)["maxclients"] == "10", (lines, replies)
    ended = a2(f"console -p {first.port} @node-2 CONFIG SET maxclients 100")
    assert ended.returncode == 0, ended
    ends(first, "connections-refused")
    return seconds


def slow_subscriber():
    first, second = start()
    second.call("CONFIG SET client-output-buffer-limit", "pubsub 64kb 0 0")
    subscriber = Client(second.port)
    subscriber("SUBSCRIBE news"), second.call("PUBLISH news", "x" * 200_000)
    return expect(first, "client-stuck", "client-output-buffer-limit")


def stuck_subscriber():
    first, second = start()
    subscriber = Client(second.port)
    subscriber("SUBSCRIBE news")
    until(lambda: second.call("PUBLISH news", "x" * 200_000) and re.search(rb"omem=[1-9]\d{6}", second.call("CLIENT LIST")), pause_seconds=0.001)
    seconds = expect(first, "client-stuck")
    assert paste(first, "client-stuck") == "1\n"
    ends(first, "client-stuck")
    return seconds


def unread_replies():
    first, second = start()
    second.call("SET k", "x" * 500_000)
    reader = Client(second.port)
    # One batch, because a node runs no further request of a client that has a megabyte of unread replies.
    reader.wire.send_packed_command(reader.wire.pack_commands([("GET", "k")] * 200))
    seconds = expect(first, "client-stuck", "the buffers of its clients")
    assert " MB " in a2(f"console -p {first.port} :clients").stdout
    return seconds


def wrong_password():
    first, second = start()
    second.call("ACL SETUSER shop on >new ~* +@all")
    with repeating(Client(second.port), [("AUTH", "shop", "old")], pause_seconds=0.5):
        seconds = expect(first, "logins-failing", "of user shop")
    assert "shop" in paste(first, "logins-failing")
    assert a2(f"status :{first.port} --wait 20s").returncode == 0
    return seconds


def thrashing_cache():
    first, second = start(flags="--maxmemory 3mb --maxmemory-policy allkeys-lru")
    commands = [command for number in range(1500) for command in [("GET", number), ("SET", number, "x" * 20_000)]]
    with repeating(Client(second.port), commands):
        return expect(first, "cache-thrashing")


def flush():
    first, second = start()
    second.call("MSET a 1 b 2"), second.call("FLUSHALL")
    seconds = expect(first, "data-flushed", status=0)
    assert "to be restored: 2" in paste(first, "data-flushed") and first.call("DBSIZE") == 0
    assert "--yes" in a2(f"undo flush -p {first.port}").stderr and first.call("DBSIZE") == 0
    assert a2(f"undo flush -p {first.port} --yes").returncode == 0 and second.call("MGET a b") == [b"1", b"2"]
    until(lambda: "data-flushed" not in a2(f"status -p {first.port}").stdout)
    # A budget can be made again only once the members have forgotten the deleted one.
    until(lambda: first.call("QUOTASET stock 100 0") == b"OK")
    first.call("QUOTATAKE 1 stock AMOUNT 7"), first.call("FLUSHALL")
    assert (ended := a2(f"undo flush -p {first.port} --yes")).returncode == 0 and first.call("EXISTS stock") == 1, ended
    return seconds


def lost_directory():
    first, second = start()
    shutil.rmtree(second.directory)
    seconds = expect(first, "directory-lost")
    second.kill()
    return max(seconds, expect(first, "node-unreachable", "it last reported directory-lost"))


def flapping_link():
    first, second = start()
    began = time.monotonic()
    for _ in range(3):
        second.call("A2.LINK 1 BLOCK")
        expect(second, "link-down")
        assert paste(second, "link-down") == "OK\n"
        until(lambda: info(first, "a2")["a2_peers_up"] == "1" and "node-2" in str(named(first.call("A2.HEALTH"))[b"nodes"][1:]))
    expect(first, "link-down", "times in a minute")
    return time.monotonic() - began


def clock_behind():
    first, second, third = start(3)
    third.call("A2.DEBUG CLOCK -5000")
    seconds = expect(first, "clock-behind")
    until(lambda: [each["nodes"] for each in findings(first) if "clock" in each["code"]] == [["node-3"]])
    return seconds


def closed_client_port():
    """The second node no longer listens where its peer knows it, which is what a firewall looks like from here."""
    first, second = start()
    assert second.call("CONFIG SET bind 127.0.0.2") == b"OK"
    began = time.monotonic()
    shown = a2(f"status -p {first.port}").stdout
    assert re.search(r"node-2: not reachable from here.*check\s+the\s+firewall", shown, re.S), shown
    return time.monotonic() - began


def closed_peer_port():
    (first,) = start(1)
    Node(f"--peer 127.0.0.1:{first.peer_port} --advertise 127.0.0.1:{free_port()}", 2)
    return expect(first, "peer-port-closed", "node-2", status=0)


def remark(node, *words):
    """Returns the seconds until a2 status has a remark with these words."""
    began = time.monotonic()
    until(lambda: all(word in " ".join(a2(f"status -p {node.port}").stdout.partition("remark: ")[2].split()) for word in words), pause_seconds=0.5)
    return time.monotonic() - began


def with_usual_load():
    first, second = start()
    second.call("MSET page:a v page:b v"), second.call("SETRANGE menu 400000 v")
    client = Client(second.port)
    client("CLIENT SETNAME shop")
    with repeating(client, [("GET", "page:a"), ("GET", "page:b")]):
        until(lambda: int(info(second)["uptime_in_seconds"]) > 32, 60, pause_seconds=0.5)
    assert "remark" not in a2(f"status -p {first.port}").stdout
    return first, client


def hot_value():
    first, client = with_usual_load()
    with repeating(client, [("GET", "page:a"), ("GET", "menu"), ("GET", "page:b")]):
        return remark(first, "node-2: the traffic", "by GET", "(shop)", "menu")


def falling_hit_rate():
    first, client = with_usual_load()
    with repeating(client, [("GET", f"page:v2:{number}") for number in range(5)]):
        return remark(first, "node-2: the hit rate fell", "page:*")


def silent_application():
    first, _ = with_usual_load()
    return remark(first, "node-2: requests fell", "(shop)")


def keys_storm():
    first, second = start()
    for step in range(60):
        second.call("MSET", *[word for number in range(10_000) for word in (f"session:{step}:{number}", "v")])
    await_health(first)
    with repeating(Client(second.port), [("KEYS", "*s*n*missing*")], 0.001):
        return expect(first, "commands-slow", "KEYS from 127.0.0.1")


def filling_queue():
    first, second = start(flags="--maxmemory 64mb")
    with repeating(Client(second.port), [("RPUSH", "mail", "x" * 50_000)]):
        seconds = expect(first, "running-out", "mostly by RPUSH")
        assert [each["key"] for each in findings(first) if each["code"] == "running-out"] == ["mail"]
    return seconds


def stopped_consumers():
    first, second = start()
    second.call("XGROUP CREATE orders billing 0 MKSTREAM"), second.call("XGROUP CREATECONSUMER orders billing one")
    with repeating(Client(second.port), [("XADD", "orders", "*", "f", "v")]):
        seconds = expect(first, "consumers-stopped", status=0)
        assert re.search(r"orders billing .* stuck", paste(first, "consumers-stopped"))
    return seconds


def connection_leak():
    first, second = start(flags="--maxclients 5000")
    leaked = []
    with in_background(lambda: leaked.append(Client(second.port)) or leaked[-1]("CLIENT SETNAME leaky"), 0.05):
        seconds = expect(first, "running-out", "from 127.0.0.1 (leaky)")
        assert "are from 127.0.0.1 (leaky)" in paste(first, "running-out")
    return seconds


def broken_configuration():
    write("node.toml", "hz = 10\n")
    (first,) = start(1, "--config node.toml")
    write("node.toml", "hz = 10\nmaxmemroy = '1gb'\n")
    seconds = expect(first, "next-start-fails", "maxmemroy")
    write("node.toml", "hz = 10\n")
    ends(first, "next-start-fails")
    return seconds


def secret_from_pipe():
    """The check of the configuration must not read the pipe again, because the main thread would wait for a writer."""
    os.mkfifo("secret", 0o600)
    threading.Thread(target=write, args=("secret", os.urandom(32).hex() + "\n"), daemon=True).start()
    node = Node(f"--ephemeral --config {write('node.toml', 'hz = 10')} --peer-secret-file secret")
    time.sleep(1.5)
    node.process.terminate()
    assert node.process.wait(20) == 0


def foreign_key():
    first, second = start()
    shutil.copy("certificates/localhost.key", "own.key")
    assert second.call("CONFIG SET tls-key-file own.key") == b"OK"
    shutil.copy("certificates/ca.key", "own.key")
    return expect(first, "next-start-fails", "is not the key of")


def expiring_issuer():
    first, second = start()
    subprocess.run(
        "openssl req -x509 -new -key certificates/ca.key -subj /CN=middle -days 1 -out middle.crt && "
        "openssl req -new -key certificates/localhost.key -subj /CN=localhost | openssl x509 -req -CA middle.crt "
        "-CAkey certificates/ca.key -days 400 -out chain.crt && cat middle.crt >> chain.crt", shell=True, check=True, capture_output=True)
    assert second.call("CONFIG SET tls-cert-file chain.crt") == b"OK"
    return expect(first, "certificate-expiring", "the authority middle", status=0)


def starved_node():
    first, second = start()

    def starve():
        second.process.send_signal(signal.SIGSTOP), time.sleep(2.5), second.process.send_signal(signal.SIGCONT)

    with in_background(starve, 0.5):
        began = time.monotonic()
        shown = []
        until(lambda: shown.append(a2(f"status -p {first.port}").stdout) or "cpu-starved on node-2" in shown[-1])
    assert not [text for text in shown if re.search(r"cluster replace|\bdown\b|disk", text)], shown
    return time.monotonic() - began


def throttled_node():
    """Pauses that are too short for the peers to miss the node, as under a CPU limit."""
    first, second, _ = start(3)

    def throttle():
        second.process.send_signal(signal.SIGSTOP), time.sleep(0.4), second.process.send_signal(signal.SIGCONT)

    with repeating(Client(second.port), [("INCR", "hits")], 0.02):
        until(lambda: int(info(second)["uptime_in_seconds"]) > 8)
        with in_background(throttle, 0.05):
            began = time.monotonic()
            until(lambda: re.search(r"^warning: cpu-starved on node-2.*\n  - clients-waiting on node-2", shown := a2(f"status -p {first.port}").stdout, re.S | re.M)
                  and len(re.findall("^(warning|critical)", shown, re.M)) == 1)
            return time.monotonic() - began


def stopped_workers():
    first, second = start()
    assert first.call("BRPOP mail 0.01") is None
    with repeating(Client(second.port), [("LPUSH", "mail", "job")]):
        seconds = expect(first, "consumers-stopped", "no worker takes a job", status=0)
        assert "mail" in paste(first, "consumers-stopped")
    return seconds


def eviction_storm():
    first, client = with_usual_load()
    assert client("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru") == b"OK"
    with repeating(client, [("SET", f"report:{number}", "x" * 8000) for number in range(1000)], 0.3):
        return remark(first, "node-2: evictions rose", "by SET", "(shop)", "report:*")


def large_replies():
    first, client = with_usual_load()
    client("HSET catalog", *[word for number in range(100_000) for word in (number, "x" * 40)])
    reader = Client(client.wire.port)
    with repeating(client, [("GET", "page:a"), ("GET", "page:b")]), repeating(reader, [("HGETALL", "catalog")], 0.01):
        return remark(first, "node-2: the traffic", "by HGETALL", "catalog")


def no_descriptors():
    first, second = start()
    resource.prlimit(second.process.pid, resource.RLIMIT_NOFILE, (8, 8))
    began = time.monotonic()
    until(lambda: "open-files-exhausted on node-2" in a2(f"status -p {first.port}").stdout)
    return time.monotonic() - began


def queues():
    """The figures of :queues are compared with what the test has pushed and popped, on a2 and on Redis."""
    for port in Node().port, start_redis():
        client = Client(port)
        old = json.dumps({"class": "Mail", "enqueued_at": time.time() - 300})
        for line in ["SADD queues mail idle", "XGROUP CREATE orders billing 0 MKSTREAM", "XGROUP CREATECONSUMER orders billing one",
                     f"ZADD schedule {time.time() + 900} later", "ZADD leaders 7 ann", "RPUSH feed:17 post", "SET plain v"]:
            assert not isinstance(client(line), str), line
        client("LPUSH queue:mail", old), client("RPUSH thumbnails", *range(2000))
        numbers = iter(range(2000, 1 << 30))
        lines = ["LPUSH queue:mail {}", "RPUSH thumbnails {}", "LPOP thumbnails 3", "XADD orders * f {}",
                 "XREADGROUP GROUP billing one NOACK STREAMS orders >"]
        with in_background(lambda: [client(line.format(next(numbers))) for line in lines], 0.02):
            rows = {row["key"]: row for row in json.loads(a2(f"console -p {port} --json -c :queues").stdout)["rows"]}
        assert sorted(rows) == ["orders", "queue:idle", "queue:mail", "schedule", "thumbnails"], rows
        assert [rows[key]["state"] for key in ("queue:mail", "thumbnails", "schedule", "queue:idle")] == ["stuck", "draining", "not due", "empty"], rows
        assert rows["queue:mail"]["oldest_ms"] // 100_000 == 3 and rows["orders"]["out_per_second"] > 0, rows
        assert 2.5 < rows["thumbnails"]["out_per_second"] / rows["thumbnails"]["in_per_second"] < 3.5, rows
        # Any client can write the time of RQ's job.
        client("SADD rq:queues rq:queue:odd"), client("RPUSH rq:queue:odd job"), client("HSET rq:job:job enqueued_at 00:00+01:00")
        assert "rq:queue:odd" in a2(f"console -p {port} -c :queues").stdout


def incidents():
    for incident in (dead_node, memory_full, full_cache, hot_key, big_key, failing_commands, refusing_node, certificate,
                     lost_quorum, lag, slow_commands, slow_script, differing_settings, paused_node, slow_strong_writes,
                     crowded_node, slow_subscriber, stuck_subscriber, unread_replies, wrong_password, thrashing_cache, flush, lost_directory, flapping_link, clock_behind,
                     closed_client_port, closed_peer_port, hot_value, falling_hit_rate, silent_application, keys_storm, filling_queue,
                     stopped_consumers, connection_leak, broken_configuration, foreign_key, expiring_issuer, starved_node, no_descriptors,
                     throttled_node, stopped_workers, eviction_storm, large_replies):
        seconds = incident()
        print(f"{incident.__name__}: {seconds:.1f} s", flush=True)
        assert seconds <= DETECTION_SECONDS_MAX
        cleanup.close()
        for path in pathlib.Path().glob("data*"):
            shutil.rmtree(path)


def healthy_load():
    """No finding under load, and none after a rolling restart. A2_SECONDS sets the length."""
    nodes = start(3, "--maxmemory 32mb --maxmemory-policy allkeys-lru")
    until(lambda: nodes[0].call("A2.KEYSPACE CREATE s PREFIX s:") == b"OK")
    await_health(nodes[0])
    # The reports of peers are a second old, and may still tell of their start.
    until(lambda: not any(map(findings, nodes)), DETECTION_SECONDS_MAX)
    numbers = iter(range(1 << 60))

    def work(node):
        commands = [command for _, number in zip(range(25), numbers) for command in [
            ("SET", number, "x" * 500, "EX", 300), ("GET", max(number - 100, 0)), ("HINCRBY", f"h{number % 500}", number % 7, 1), ("INCR", f"s:{number % 100}")]]
        node.call.wire.send_packed_command(node.call.wire.pack_commands(commands))
        return [reply for _ in commands if isinstance(reply := node.call.read(), str)]

    def is_quiet():
        return not any([work(node) + findings(node) for node in nodes])

    end = time.monotonic() + (SECONDS or 600)
    while time.monotonic() < end:
        for node in nodes:
            assert not (found := work(node) + findings(node)), found
        time.sleep(0.1)
    for node in nodes:
        node.stop()
        for other in set(nodes) - {node}:
            work(other)
        node.start(), await_health(node)
    began = time.monotonic()
    until(is_quiet, DETECTION_SECONDS_MAX)
    print(f"{4 * next(numbers)} commands; no finding {time.monotonic() - began:.1f} s after the restarts")


def report():
    secrets = ["planted-password", "planted-login", "planted-peer-secret-0123456789abcdef", "planted-user-password", "PLANTEDVALUE"]
    os.chmod(write("secret", secrets[2]), 0o600)
    first, second, third = start(3, f"--peer-secret-file secret --masterauth {secrets[1]} --slowlog-log-slower-than 0")
    for node in first, second:
        node.call(f"SET k {secrets[4]}"), node.call(f"ACL SETUSER u on >{secrets[3]}"), node.call(secrets[4]), node.call(f"CONFIG {secrets[4]}")
        for _ in range(30):
            node.call("EVAL", "local value = redis.call('GET', 'k') redis.log(3, value) return {err = value .. ' x'}", 1, "k")
        # Otherwise the polling would push these commands out of the slow log.
        node.call("CONFIG SET slowlog-log-slower-than -1")
    until(lambda: "commands-failing" in str(findings(first)))
    for node in first, second:
        node.call("CONFIG SET slowlog-log-slower-than 0")
        assert node.call(f"CONFIG SET requirepass {secrets[0]}") == b"OK"
    second.call("CONFIG SET maxclients 1"), third.kill()
    ended = a2(f"report :{third.port} :{first.port} -a {secrets[0]} -o report.tgz")
    assert ended.returncode == 0 and os.stat("report.tgz").st_mode & 0o077 == 0, ended
    with tarfile.open("report.tgz", "r:gz") as archive:
        files = {member.name.removeprefix("a2-report/"): archive.extractfile(member).read().decode() for member in archive}
    assert set(re.findall("missing from (.*?):", files["summary.txt"])) == {"node-3"}, files["summary.txt"]
    for folder in "1-node-1/", "2-node-2/":
        assert "serving" in files[folder + "log.txt"], files[folder + "log.txt"]
        assert " us EVAL " in files[folder + "slowlog.txt"], files[folder + "slowlog.txt"]
        assert "fsync" in files[folder + "settings.txt"] and "a2_healthy" in files[folder + "metrics.txt"]
        assert len(json.loads(files[folder + "peers.json"])) == 2 and "a2_tier_enabled" in files[folder + "info.txt"]
    for secret in secrets + open("certificates/localhost.key").read().splitlines():
        assert not (leaks := [name for name, text in files.items() if secret.lower() in text.lower()]), (secret, leaks)


def systemd():
    manager = cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    manager.bind("notify"), manager.settimeout(40)
    port = free_port()
    joiner = Node(f"--peer 127.0.0.1:{port}", 2, variables={"NOTIFY_SOCKET": os.path.abspath("notify")})
    joiner.process.send_signal(signal.SIGHUP), joiner.logs("configuration reloaded")
    while b"LOADING" not in (message := manager.recv(4096)):
        assert b"READY" not in message
    assert message.startswith(b"EXTEND_TIMEOUT_USEC=")
    Node(peer_port=port)
    until(lambda: b"READY=1" in manager.recv(4096))
    assert joiner.call("SET k v") == b"OK"


def histogram():
    (node,) = start(1)
    for _ in range(50):
        node.call("GET k")
    node.call("SET a", "ab" * 1000), node.call("LCS a a LEN")
    text = node.get("/metrics")
    counts = [int(each) for each in re.findall(r'a2_command_duration_seconds_bucket\{cmd="get".* (\d+)', text)]
    assert counts == sorted(counts) and counts[-1] == 50, counts
    assert '_bucket{cmd="lcs",le="0.00025"} 0' in text


run(globals())
