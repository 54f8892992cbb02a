"""The steps of DeploymentTests: operation.py BINARY NAME."""
import http.client, json, os, pathlib, re, socket, subprocess
import redis
from nodes import BINARY, Client, Node, SHIMS, a2, free_port, run, start_redis, trusting, until, write

PAGES = pathlib.Path(__file__).resolve().parents[3] / "man"


def serving(flags="", number=1):
    port = free_port()
    node = Node(f"--http 127.0.0.1:{port} --http-tls no {flags}", number)
    node.http_port, node.wire = port, http.client.HTTPConnection("127.0.0.1", port, timeout=40)
    return node


def ask(node, path, body=None, method=None, **fields):
    fields = {name.replace("_", "-"): value for name, value in fields.items()}
    node.wire.request(method or ("POST" if body else "GET"), path, body and json.dumps(body), fields)
    response = node.wire.getresponse()
    text = response.read().decode()
    return response.status, json.loads(text) if "json" in response.headers["Content-Type"] else text


def gateway():
    node = serving("--fsync always")
    assert ask(node, "/set/a%2Fb/x%0D%0A%22?EX=100", method="POST") == (200, {"result": "OK"})
    assert ask(node, "/", ["MGET", "a/b", 1]) == (200, {"result": ['x\r\n"', None]})
    assert ask(node, "/echo/a", Upstash_Encoding="base64")[1] == {"result": "YQ=="}
    for path in "/pipeline", "/multi-exec":
        assert [list(each) for each in ask(node, path, [["INCR", "n"], ["INCR", "a/b"]])[1]] == [["result"], ["error"]]
    assert ask(node, "/multi-exec", [["INCR", "n"], ["GET"]])[0] == 400 and node.call("GET n") == b"2"
    assert ask(node, "/api/kv/k", {"value": "v" * 900000})[1] == {"status": "ok"}
    assert ask(node, "/api/kv/none")[1] == {"value": None, "found": False}
    assert ask(node, "/pipeline", [["GET", "k"]] * 8)[1] == [{"result": "v" * 900000}] * 8
    for path in "/blpop/l/0", "/subscribe/c", "/select/1", "/multi", "/client/reply/off", "/xread/block/0/streams/s/0":
        assert ask(node, path)[0] == 400
    assert ask(node, "/hset/h?a=&b=YQ==", method="POST")[0] == 200 and node.call("HMGET h a b") == [b"", b"YQ=="]
    assert ask(node, "/", ["ECHO", 10**20])[1] == {"result": str(10**20)}
    node.call("CONFIG SET maxclients 1"), node.wire.close()
    assert ask(node, "/health")[0] == 200
    assert ask(node, "/nothing")[0] == 404 and "<title>" in ask(node, "/")[1]
    for fields in {"Host": "evil.example"}, {"Origin": "http://evil.example"}, {"Sec_Fetch_Site": "cross-site"}, {"Referer": "http://evil.example/"}:
        assert ask(node, "/flushall", **fields)[0] == ask(node, "/flushall", Authorization="Bearer x", **fields)[0] == 403


def links_only_read():
    node = serving()
    node.call("SET k v")
    changes = ["flushall", "del/k", "getdel/k", "config/set/maxmemory/1", "acl/setuser/u", "eval/return(1)/0", "publish/c/m", "shutdown"]
    for path in changes:
        assert ask(node, "/" + path, Sec_Fetch_Site="none")[0] == 405, path
    assert ask(node, "/pipeline", [["GET", "k"], ["DEL", "k"]], method="GET")[0] == 405
    assert ask(node, "/get/k") == (200, {"result": "v"}) and ask(node, "/ping")[0] == ask(node, "/v1/status")[0] == 200
    assert ask(node, "/del/k", Authorization="Bearer default:")[1] == {"result": 1}


def monitoring_only():
    for kind in "dockerfile", "compose", "kubernetes":
        text = a2("generate " + kind).stdout
        settings = re.findall(r'A2_HTTP_COMMANDS(?:=|: "|, value: ")(\w+)', text)
        assert settings == ["no"] * max(text.count("image: a2:") - text.count("entrypoint:"), 1), kind
    node = serving("--requirepass pass --http-commands no")
    assert [ask(node, path)[0] for path in ("/health", "/ready", "/metrics")] == [200] * 3
    for token in "pass", "wrong":
        for path in "/", "/v1/status", "/get/k", "/api/kv/k", "/metrics?_token=x":
            assert ask(node, path, Authorization="Bearer " + token)[0] == 404, path
        assert ask(node, "/", ["PING"], Authorization="Bearer " + token)[0] == 404


def explicit_plain_text():
    line = "serve --check-config --port 0 --tls-port 1 --tls-cert-file certificates/localhost.crt --tls-key-file certificates/localhost.key"
    generated = write("generated.json", a2("serve --generate-config --format json").stdout)
    for name, choices in ("grpc", ["tls yes", "tls no"]), ("http", ["tls yes", "tls no", "commands no"]):
        for flags in "", "--http-commands yes", f"--config {generated}":
            refused = a2(f"{line} --{name} 0.0.0.0:2 {flags}")
            assert refused.returncode != 0 and f"set {name}-tls to yes, or to no" in refused.stderr, refused
        for choice in choices:
            assert a2(f"{line} --{name} 0.0.0.0:2 --{name}-{choice}").returncode == 0, choice
    assert a2("generate helm -o chart").returncode == 0
    # The nightly step for Kubernetes lets Helm run this check.
    assert "(not .Values.backups.publicKey) (not .Values.backups.unencrypted)" in pathlib.Path("chart/templates/a2.yaml").read_text()


def tokens():
    """All on one connection, over TLS."""
    node = serving("--requirepass a:b --http-tls")
    node.wire = http.client.HTTPSConnection("localhost", node.http_port, timeout=40, context=trusting())
    node.call("AUTH a:b"), node.call("ACL SETUSER u on >pass ~a* +incr")
    assert ask(node, "/incr/a", Authorization="Bearer a:b")[1] == {"result": 1}
    assert ask(node, "/incr/a")[0] == ask(node, "/incr/a", Authorization="Bearer u:no")[0] == ask(node, "/v1/status")[0] == 401
    assert ask(node, "/multi-exec", [["INCR", "a"]], Authorization="Bearer u:pass")[0] == 403
    assert ask(node, "/incr/a", Authorization="Basic dTpwYXNz")[1] == {"result": 2}
    assert "NOPERM" in ask(node, "/incr/b", Authorization="Bearer u:pass")[1]["error"]
    assert [ask(node, path)[0] for path in ("/health", "/ready", "/metrics", "/info")] == [200, 200, 200, 401]
    for path in "/v1/bdbs", "/v1/bdbs/1/availability":
        assert ask(node, path)[0] == 401 and ask(node, path, Authorization="Basic dTpwYXNz")[0] == 200


def unauthenticated_bodies():
    """The bodies of refused and of public requests are not kept, and the next request is found after them."""
    node, size = serving("--requirepass pass"), 1 << 20
    node.call("AUTH pass")
    cases = [("/", "", 401), ("/", "Authorization: Bearer wrong\r\n", 401), ("/health", "", 200), ("/", "Origin: http://evil\r\n", 403)]
    wires = []
    for path, fields, _ in cases:
        wires.append(socket.create_connection(("127.0.0.1", node.http_port), 40))
        wires[-1].sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\n{fields}Content-Length: {size}\r\n\r\n".encode() + bytes(size - 1))

    def is_all_read():
        sockets = [line.split() for line in open("/proc/net/tcp")][1:]
        return all(row[4] == "00000000:00000000" for row in sockets if f":{node.http_port:04X}" in row[1] + row[2])

    until(is_all_read)
    held = [int(each) for each in re.findall(rb"tot-mem=(\d+)", node.call("CLIENT LIST"))]
    assert len(held) == len(cases) + 1 and max(held) < size / 4, held
    for wire, (_, _, status) in zip(wires, cases):
        wire.sendall(b"\0POST /echo HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer pass\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi")
        text = wire.makefile("rb").read()
        assert re.findall(rb"HTTP/1.1 (\d+)", text) == [b"%d" % status, b"200"] and text.endswith(b'"hi"}'), text


def smuggling():
    node, hidden = serving(), b"POST /incr/n HTTP/1.1\r\nHost: localhost\r\n\r\n"

    def statuses(text):
        wire = socket.create_connection(("127.0.0.1", node.http_port), 40)
        wire.sendall(text)
        wire.shutdown(socket.SHUT_WR)
        return [int(each) for each in re.findall(rb"HTTP/1.1 (\d+)", wire.makefile("rb").read())]

    for fields, status in [
        (b"Transfer-Encoding: chunked", 411), (b"Content-Length: 0\r\nTransfer-Encoding: chunked", 400),
        (b"Content-Length: 0\r\nContent-Length: 0", 400), (b"Content-Length: +0", 400), (b"Content-Length : 0", 400),
        (b"A: b\r\n Content-Length: 0", 400), (b"A: b\nContent-Length: 0", 400), (b"A: b\rContent-Length: 0", 400),
        (b"Content-Length: 9999999", 413), (b"Content-Length: " + b"9" * 30, 400), (b"A: b\r\n" * 70 + b"A: b", 431),
    ]:
        assert statuses(b"POST /ping HTTP/1.1\r\nHost: localhost\r\n" + fields + b"\r\n\r\n" + hidden) == [status], fields
    assert statuses(hidden * 200) == [200] * 200 and node.call("GET n") == b"200"


def metrics():
    first = serving()
    second = serving(f"--peer 127.0.0.1:{first.peer_port}", 2)
    samples = lambda: dict(line.rsplit(" ", 1) for line in ask(first, "/metrics")[1].splitlines() if line[0] != "#")
    until(lambda: ask(second, "/ready")[0] == 200 and samples().get('a2_peer_up{peer="2"}') == "1")
    until(lambda: first.call("SET k v") == b"OK")
    assert samples()['redis_commands_total{cmd="set"}'] == samples()['redis_db_keys{db="db0"}'] == "1"
    until(lambda: first.call("A2.KEYSPACE CREATE locks PREFIX lock: VOTERS 1") == b"OK")
    until(lambda: any(name.startswith("a2_strong_voter_up") for name in samples()))
    first.call("CONFIG SET fsync always")
    until(lambda: any(name.startswith("a2_health_finding") for name in samples()))
    texts = a2("generate alerts").stdout + json.dumps(json.loads(a2("generate dashboard").stdout))
    missing = set(re.findall(r"\b(?:a2|redis)_\w+", texts)) - {name.split("{")[0] for name in samples()}
    assert not missing, missing
    first.call("A2.LINK 2 BLOCK")
    until(lambda: samples()['a2_peer_up{peer="2"}'] == "0" and float(samples()['a2_replication_lag_seconds{peer="2"}']) > 1.5)
    first.call("CONFIG SET ready-lag-seconds 1")
    assert ask(first, "/ready")[0] == 200 and samples()["a2_ready"] == "1"


def stable_metrics():
    """As StableNamesTests does for the other names. The node has every feature that adds metrics."""
    path = PAGES.parent / "Tests/Stable/metrics.txt"
    is_rewriting = os.environ.pop("A2_REWRITE", None) is not None
    node = serving("--copies 1 --tier-dir tier --tier-size 64mb --maxmemory 32mb")
    until(lambda: node.call("A2.KEYSPACE CREATE locks PREFIX lock: VOTERS 1") == b"OK")
    read = lambda: set(re.findall(r"^# TYPE (.+)", ask(node, "/metrics")[1], re.M))
    # These appear once the node has looked at its disk and its certificate.
    until(lambda: {"a2_disk_free_bytes gauge", "a2_tls_certificate_expiry_timestamp_seconds gauge"} <= read())
    names, recorded = read(), set(path.read_text().splitlines())
    if is_rewriting:
        recorded |= names
        path.write_text("".join(name + "\n" for name in sorted(recorded)))
    assert recorded <= names, f"a2-stability(7) promises to keep {sorted(recorded - names)}"
    assert names <= recorded, f"record {sorted(names - recorded)} with A2_REWRITE=1"


def failover_checks():
    """The requests of the lag-aware health checks of redis-py, Jedis, Lettuce and go-redis, and Upstash's token."""
    first = serving()
    second = serving(f"--peer 127.0.0.1:{first.peer_port}", 2)
    until(lambda: first.call("A2.READY") == second.call("A2.READY") == b"OK")
    (database,) = ask(first, "/v1/bdbs?fields=uid,endpoints", Host="localhost:1")[1]
    assert database["uid"] == 1 and {"dns_name": "localhost", "addr": ["127.0.0.1"], "port": first.port} in database["endpoints"]
    check = "/v1/bdbs/1/availability?extend_check=lag&availability_lag_tolerance_ms="
    assert [ask(first, path)[0] for path in (check + "60000", check + "-1", "/v1/bdbs/2/availability")] == [200, 400, 404]
    assert first.call("A2.LINK 2 DELAY 600") == b"OK"
    until(lambda: ask(first, check + "300")[0] == 503)
    assert ask(first, "/v1/local/bdbs/1/endpoint/availability")[0] == ask(first, "/health")[0] == 200

    def with_token(node, command, token):
        node.wire.request("POST", "/", json.dumps(command), {"Upstash-Sync-Token": token})
        response = node.wire.getresponse()
        return json.load(response), response.headers["Upstash-Sync-Token"]

    assert with_token(first, ["GET", "k"], with_token(second, ["SET", "k", "v"], "")[1])[0] == {"result": "v"}


def cluster_client():
    first = Node("--cluster-enabled")
    second, far = (Node(f"--cluster-enabled --peer 127.0.0.1:{first.peer_port} {more}", number) for number, more in [(2, ""), (3, "--region far")])
    ports = lambda call: [each[2][1] for each in call("CLUSTER SLOTS") if isinstance(each, list)]
    for node in first, second, far:
        until(lambda: node.call("A2.READY") == b"OK")
    until(lambda: ports(first.call) == ports(second.call) == [first.port, second.port] and ports(far.call) == [far.port])
    until(lambda: ports(Client(first.tls_port, tls=True)) == [first.tls_port, second.tls_port])
    client = redis.RedisCluster("127.0.0.1", first.port)
    for number in range(40):
        client.set(number, number)
    assert all(b"cmdstat_set" in node.call("INFO commandstats") for node in (first, second))
    second.process.kill()
    until(lambda: ports(first.call) == [first.port])


def slow_build():
    """Every way in says whether the build is unoptimized."""
    node = Node("--ephemeral")
    until(lambda: node.call("PING") == b"PONG")
    is_slow = b"a2_build:release" not in node.call("INFO a2")
    bench = a2(f"bench -p {node.port} -t ping_inline -n 10").stderr
    told = [a2("--version").stdout, open("log1").read(), a2("demo --no-load -c PING").stderr, *bench.splitlines()]
    assert sum("swift build -c release" in text for text in told) == (5 if is_slow else 0), told


def bench_workloads():
    """On a Redis Cluster, which refuses a request at the wrong node."""
    buses = [free_port(), free_port()]
    ports = [start_redis("--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-config-file", f"nodes{bus}") for bus in buses]
    first, second = map(Client, ports)
    first("CLUSTER ADDSLOTSRANGE 0 8000"), second("CLUSTER ADDSLOTSRANGE 8001 16383"), first(f"CLUSTER MEET 127.0.0.1 {ports[1]} {buses[1]}")
    node = Node()

    def bench(port, flags, *commands, status=0):
        words = [BINARY, "bench", "-p", str(port), *f"-n 200 -c 3 {flags}".split(), *(f"--command={each}" for each in commands)]
        ended = subprocess.run(words, capture_output=True, text=True, timeout=100)
        assert ended.returncode == status, ended

    bench(node.port, "-r 20 --ttl 1000s-2000s -P 7", "9 MULTI ; INCR {key} ; EXPIRE {key} {ttl} ; EXEC", "1 INCRBY other {rand 1 1}")
    keys = node.call("KEYS key:*")
    lifetimes = {node.call("TTL", key) for key in keys}
    assert sum(map(int, node.call("MGET other", *keys))) == 200 and int(node.call("GET other")) < 100
    assert len(lifetimes) > 5 and 800 < min(lifetimes) and max(lifetimes) <= 2000, lifetimes
    for failing in "LPOP other ; PING", "MULTI ; LPOP other ; EXEC":
        bench(node.port, "", failing, status=1)
    bench(node.port, "-t get --ttl 1s", status=2), bench(node.port, "", "EXPIRE k {ttl}", status=2)
    until(lambda: all(b"cluster_state:ok" in call("CLUSTER INFO") for call in (first, second)))
    bench(ports[0], "-t set -r 100", status=1), bench(ports[0], "--cluster -t ping,set,eval,lpush --rate 5000 -P 2")
    for name in "cache", "sessions", "limiter", "queue", "leaderboard":
        bench(ports[0], f"--cluster --workload {name} -r 4 -P 3"), bench(node.port, f"--workload {name} -r 1")
    assert first("DBSIZE") > 50 and second("DBSIZE") > 50


def system_records():
    node = Node("--strong-timeout 30000")
    for line in "A2.KEYSPACE CREATE s PREFIX s:", "ACL SETUSER ada on", "HMSET s:hash a 1 b 2", "QUOTASET stock 9 0":
        assert node.call(line) == b"OK", line
    node.call("SCRIPT LOAD", "return 1")
    assert node.call("QUOTAINCR stock 9 0") == 8
    for line in [
        f"save -p {node.port} -o saved.a2s", "status saved.a2s", "verify saved.a2s", "convert saved.a2s -o saved.json",
        "convert saved.json -o again.a2s", f"restore saved.a2s --into :{node.port} --as-new-writes --dry-run",
        "restore saved.a2s --data-dir data9 --node-id 9",
    ]:
        ended = a2(f"snapshot {line} --json")
        assert json.loads(ended.stdout)["keys"] == 2, ended
    restored = Node("--strong-timeout 30000", 9)
    until(lambda: restored.call("A2.KEYSPACE RECOVER s FORCE")[:2] == b"OK")
    compare = lambda: a2(f"snapshot diff saved.a2s :{restored.port}")
    assert "no difference in 2 keys" in compare().stderr, compare()
    assert restored.call("A2.KEYSPACE CREATE t PREFIX t:") == b"OK"
    until(lambda: restored.call("QUOTAINCR stock 9 0") == 7)
    assert sorted(compare().stdout.splitlines()) == ['+ (keyspaces) "t"', '~ 0 "stock"'], compare()
    assert restored.call("ACL DELUSER ada") == 1 and '- (users) "ada' in compare().stdout
    assert "(users)" in a2(f"inspect digest --node :{node.port} --node :{restored.port}").stdout


def package():
    os.symlink(PAGES.parent / "LICENSE", "LICENSE")
    assert a2("generate debian --output tree").returncode == 0 and a2("generate debian --output tree").returncode == 1
    assert {page.name for page in pathlib.Path("tree/usr/share/man").glob("*/*")} == {page.name for page in PAGES.glob("*.[1-8]")}
    assert "cannot read missing" in a2("generate debian --output other --license missing").stderr
    assert os.path.exists("tree/usr/share/doc/a2/copyright")
    for line in "dpkg-deb --root-owner-group -Znone -b tree a2.deb", "dpkg-deb -x a2.deb root", BINARY + " serve --check-config --config root/etc/a2/a2.toml":
        subprocess.run(line.split(), check=True, stdout=subprocess.DEVNULL)
    known = a2("help serve").stdout
    spanning = a2("generate kubernetes --region us --regions eu,us --domain a2.test").stdout
    assert "start: 11}" in spanning and spanning.count("type: LoadBalancer") == 3 and "a2-3.a2.test:16379 a2-11" in spanning
    for kind in "dockerfile", "compose", "kubernetes":
        for name in re.findall(r"\bA2_(\w+)", a2("generate " + kind).stdout):
            assert "--" + name.lower().replace("_", "-") in known, name


def partial_flush():
    first = Node("--strong-timeout 30000")
    nodes = [first, Node(f"--strong-timeout 30000 --peer 127.0.0.1:{first.peer_port}", 2)]
    for node in nodes:
        until(lambda: node.call(f"A2.KEYSPACE CREATE s{node.number} PREFIX {node.number}: VOTERS {node.number}") == b"OK")
    for node, other in zip(nodes, nodes[::-1]):
        until(lambda: node.call(f"SET {other.number}:key v") == b"OK")
    for node, other in zip(nodes, nodes[::-1]):
        assert node.call(f"A2.LINK {other.number} BLOCK") == node.call("CONFIG SET strong-timeout 300") == b"OK"
    # Both nodes flush the keyspaces in the same order, so one of them begins with the keyspace that it can reach.
    for command in "FLUSHALL", "FLUSHDB":
        def stops_halfway(node):
            until(lambda: node.call(f"SET {node.number}:key v") == b"OK")
            error = node.call(command)
            assert error.startswith("UNCERTAIN") or node.call(f"GET {node.number}:key") is not None, error
            return "emptied some" in error

        until(lambda: any(map(stops_halfway, nodes)))


def careful_console():
    node = Node()
    console = [BINARY, "console", "-p", str(node.port)]
    node.call("HSETEX h EX 5000 FIELDS 1 f old")
    assert subprocess.run([*console, "--read-only", "--pipe"], input=b"FLUSHALL\r\n").returncode == 1
    for editor in "truncate -s 0", "sed -i s/old/new/":
        subprocess.run([*console, "-c", ":edit h"], env={**os.environ, "EDITOR": editor, "VISUAL": editor}, check=True)
    assert node.call("HGET h f") == b"new" and node.call("HTTL h FIELDS 1 f")[0] > 0


def second_address():
    node = Node()
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "two.so", os.path.join(SHIMS, "two_addresses.c"), "-ldl"], check=True)
    os.environ["LD_PRELOAD"] = os.path.abspath("two.so")
    for keepalive in 1, 0:
        ended = a2(f"bench -h two.test -p {node.port} -t get -n 10 -c 1 -q -k {keepalive}")
        assert ended.returncode == 0, ended


def large_copy():
    nodes = [Node()]
    nodes.append(Node(f"--peer 127.0.0.1:{nodes[0].peer_port}", 2))
    assert nodes[0].call("SADD large", *(f"{number:060}" for number in range(17_000))) == 17_000
    for line, reply in ("COPY large copy", 1), ("RENAME copy renamed", b"OK"), ("MOVE large 1", 1), ("DBSIZE", 1):
        assert nodes[0].call(line) == reply, line
    until(lambda: [nodes[1].call("SCARD renamed"), nodes[1].call("DBSIZE")] == [17_000, 1])


run(globals())
