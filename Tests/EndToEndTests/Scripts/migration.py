"""What clients get while a2 migrate forwards, switches and goes back. `crashes` and `figures` are for the nightly."""
import json, os, random, socket, statistics, struct, subprocess, threading, time

from moving import Move, Redis, start_under_sentinel
from nodes import BINARY, SHIMS, Client, Node, a2, free_port, info, run, seeds, until, write

PATIENT = "--strong-timeout 35000"


def expect(found, wanted):
    assert found == wanted, (found, wanted)


def transaction(client, *lines):
    for line in "MULTI", *lines:
        client(line)
    return client("EXEC")


def scan(client, line, cursor=0):
    found = set()
    while cursor != b"0":
        cursor, names = client(line, cursor)
        found.update(names)
    return found


def without_clients(*servers):
    """The way back refuses a source that has a direct connection."""
    for server in servers:
        server.client.client_kill_filter(_type="normal")
        server.client.connection_pool.disconnect()


def sessions():
    """Every kind of connection state continues on the other side, in both directions."""
    source = Redis()
    source.client.mset({f"k{number}": number for number in range(300)})
    move = Move(source.address, 2, PATIENT)
    move("--strong 0:s:")
    node = move.nodes[1]
    client, watcher, listener, old = Client(node.port), Client(node.port), Client(node.port), Client(source.port)
    expect([each("INCR s:n") for each in (old, client, old)], [1, 2, 3])
    client("WATCH s:n"), old("INCR s:n")
    expect(transaction(client, "INCR s:n"), None)
    client("WATCH s:n"), old("INCR s:n"), client("UNWATCH")
    expect(transaction(client, "INCR s:n", "GET s:n"), [6, b"6"])
    expect(transaction(client, "SELECT 2", "SET other 1"), [b"OK", b"OK"])
    expect([client("GET other"), client("SELECT 0"), client("GET other")], [b"1", b"OK", None])
    assert "node's own state" in transaction(client, "INCR s:n", "CONFIG SET maxmemory 1")
    assert "No matching script" in client("EVALSHA", old("SCRIPT LOAD", "return 1"), 0)
    script = client("SCRIPT LOAD", "redis.call('PUBLISH', 'news', ARGV[1]) return redis.call('INCR', KEYS[1])")
    listener("SUBSCRIBE news")
    old("CLIENT SETNAME web")
    assert f"{old('CLIENT INFO').split()[1][5:].decode()}  database 0  web" in move()
    assert "reject the writes of these clients" in move("--yes --strong none", status=1, is_strict=True)
    assert "raise strong-timeout" in move("--yes --strong none --pause 30s", status=1)
    assert "not cancelled" in move("--cancel", status=1)
    for count, flag in enumerate(["--yes", "--back", "--yes"]):
        waits = {"BLPOP s:jobs 0": "RPUSH s:jobs one", "BLPOP jobs 0": "RPUSH jobs one", "XREAD BLOCK 0 STREAMS log $": "XADD log * f one"}
        workers = [Client(node.port) for _ in waits]
        for worker, line in zip(workers, waits):
            worker.send(line)
        until(lambda: b"blocked_clients:3" in client("INFO clients"))
        watcher("WATCH k1")
        cursor, first = client("SCAN 0 COUNT 50")
        if flag == "--back":
            assert "no direct client" in move(flag, status=1)
            without_clients(source)
        move(flag + " --strong none --strong 0:s:")
        expect(source.is_closed, flag == "--yes")
        expect(client("EVALSHA", script, 1, "s:n", flag), 7 + count)
        expect(listener.read()[2], flag.encode())
        expect(transaction(watcher, "INCR k1"), None)
        assert scan(client, "SCAN", cursor).union(first) >= {b"k%d" % number for number in range(300)}
        for worker, line in zip(workers, waits.values()):
            client(line)
            expect(str(worker.read()).count("one"), 1)
    expect(client("A2.KEYSPACE OF s:n"), b"db0-s:")
    assert "switched already" in move("--yes")
    source.kill(), source.start()
    assert source.is_closed


def users():
    """Over TLS. A restricted user gains no right by the node's login."""
    port = free_port()
    files = os.path.abspath("certificates")
    rules = "on >pass ~shop:* +@all -@admin"
    Redis(f"tls-port {port}", f"tls-cert-file {files}/localhost.crt", f"tls-key-file {files}/localhost.key",
          "tls-auth-clients no", f"user shop {rules}", password="secret")
    move = Move(f"rediss://:secret@127.0.0.1:{port}", 2, f"{PATIENT} --tls-replication-ca-cert-file {files}/ca.crt",
                f"--watch 0 --cacert {files}/ca.crt")
    node = move.nodes[1]
    for name in "shop", "unknown":
        node.call(f"ACL SETUSER {name} {rules}")
    move()
    node.kill(), node.start(), move.await_nodes()
    shop, unknown = node.user("shop"), node.user("unknown")
    script = "return redis.call('INCR', ARGV[1])"
    expect([unknown("INCR shop:n"), shop("EVAL", script, 0, "shop:n")], [1, 2])
    assert "same user and password" in unknown("EVAL", script, 0, "private")
    assert all(isinstance(reply, str) for reply in (shop("INCR private"), shop("EVAL", script, 0, "private")))
    expect([shop("AUTH default any"), shop("INCR private")], [b"OK", 1])
    move("--yes")
    expect(unknown("EVAL", script, 0, "shop:n"), 3)
    until(lambda: not os.path.exists(f"{node.directory}/source-login"))


def second_source():
    """Both sides have another application, which notices nothing."""
    source = Redis("notify-keyspace-events EA")
    move = Move(source.address, 1, PATIENT + " --strong 1:s: --notify-keyspace-events EA", "--watch 0 --db 3:1")
    first, moved, stays = move.nodes[0].call, Client(move.nodes[0].port, db=1), Client(source.port)
    until(lambda: moved("GET s:n") is None)
    old = Client(source.port, db=3)
    first("SET n 100"), stays("SET n 200"), old("MSET n 0 s:n 0")
    move()
    expect([each("INCR n") for each in (first, stays, old, moved)], [101, 201, 1, 2])
    for words in ["FLUSHALL"], ["MOVE n 1"], ["EVAL", "redis.call('SELECT', 1) redis.call('DEL', 'n')", 0]:
        assert "While a database moves" in first(*words) and "While a database moves" in moved(*words)
    assert "While a database moves" in moved("MOVE n 20")
    for script in "redis.call('MOVE', 'n', 1)", "redis.pcall( 'copy', 'n', 'm', 'db', 1)":
        assert "While a database moves" in str(moved("EVAL", script, 0)), script
    expect(moved("EVAL", "return redis.call('COPY', 'move', 'other')", 0), 0)
    listener = Client(move.nodes[0].port)
    listener("PSUBSCRIBE __keyevent@1__:[de]*"), moved("SET cart 1 PX 50")
    expect([listener.read()[2] for _ in range(2)], [b"__keyevent@1__:expire", b"__keyevent@1__:expired"])
    first("SET brief 1 PX 1")
    until(lambda: b"expired_keys:1" in first("INFO stats"))
    assert "uses database 3" in move("--yes", status=1)
    old("QUIT")
    assert "stays open" in move("--yes")
    expect([moved("INCR n"), moved("INCR s:n"), moved("A2.KEYSPACE OF s:n")], [3, 1, b"db1-s:"])
    move("--back")
    expect([each("INCR n") for each in (first, stays, moved)], [102, 202, 4])
    expect(Client(source.port, db=3)("MGET n s:n"), [b"4", b"1"])
    # A cancellation keeps the copy as it is, so the copy has to catch up first.
    assert "no difference" in move()
    move("--cancel --force")
    expect([first("INCR n"), moved("GET n")], [103, b"4"])
    expect(transaction(Client(move.nodes[0].port, db=1), "SELECT 0", "INCR n"), [b"OK", 104])
    refusals = [moved("INCR n"), first("FLUSHALL"), first("COPY n m DB 1"), transaction(first, "SELECT 1", "INCR n"),
                first("EVAL", "redis.call('SELECT', 1) redis.call('DEL', 'n')", 0)]
    assert all("cancelled move" in str(reply) for reply in refusals), refusals
    until(lambda: "the move was cancelled" in str(first("A2.HEALTH")))
    move("--yes --force --writers-stopped")
    expect(moved("INCR n"), 5)


def other_databases():
    """The follower stops at the first command that links a moved database with another."""
    for number, line in enumerate(["MOVE k 20", "COPY k k DB 20", "SWAPDB 0 20"]):
        source = Redis("databases 32")
        move = Move(source.address, 1, PATIENT, "--watch 0 --db 20:1", prefix=f"data{number}-")
        move()
        node, stays = move.nodes[0], Client(source.port)
        stays("MSET j 1 k 1"), stays("MOVE j 21"), stays("SWAPDB 1 21"), stays(line)
        until(lambda: info(node)["a2_source_failure"])
        assert '"{}" "{}"'.format(*line.split()) in (failure := info(node)["a2_source_failure"]), failure
        node.kill()


def json_output():
    source = Redis()
    move = Move(f"127.0.0.1:{source.port}", flags=PATIENT)
    expect(json.loads(a2(move.line + " --json --check").stdout)["obstacles"], [])
    for flags, state in ("", "forwarding"), ("--yes --ignore-obstacles", "switched"):
        ended = a2(f"{move.line} --json {flags}")
        assert json.loads(ended.stdout)["state"] == state and "[5/5]" in ended.stderr, ended


def lost_keys():
    """Neither a source that forgets its keys nor one that evicts them takes the cluster's copy with it."""
    source = Redis("maxmemory 5mb", "maxmemory-policy allkeys-lru")
    source.client.set("saved", 1), source.client.save()
    source.client.mset({number: 1 for number in range(50)})
    move = Move(source.address, 1, PATIENT)
    client = move.nodes[0].call
    move()
    source.kill(), source.start()
    move.nodes[0].logs("has only 1 keys")
    move("--cancel --force")
    expect(client("REPLICAOF NO ONE"), b"OK")
    for number in range(50):
        expect(client("APPEND", number, "x" * 200_000), 200_001)
    without_clients(source)
    assert "has evicted keys" in move("--back --force", status=1)
    expect(client("DBSIZE"), 51)


def hosted(events, *lines):
    """Refuses PSYNC and CONFIG, which the test itself sends as SETTINGS."""
    return Redis(f"notify-keyspace-events {events}", 'rename-command PSYNC ""', "rename-command CONFIG SETTINGS", *lines)


def missing_events():
    """Each class of event is proved at the start, and again before the switch."""
    source = hosted("Egx")
    old = Client(source.port)
    old("SET n 1")
    move = Move(source.address, 1, PATIENT)
    assert "no event came for set, rpush, sadd, hset, zadd, xadd" in move("--yes", status=1)
    for letter, event in zip("g$lshztx", "del set rpush sadd hset zadd xadd expired".split()):
        old("SETTINGS SET notify-keyspace-events", "Kg$lshztxed".replace(letter, ""))
        assert f"(no event came for {event})" in move(status=1)
    old("SETTINGS SET notify-keyspace-events AE")
    assert "followed by its keyspace notifications" in move()
    old("SETTINGS SET notify-keyspace-events Egx")
    assert "no event came for set" in move("--yes", status=1)
    expect([old("INCR n"), old("KEYS *")], [2, [b"n"]])
    old("SETTINGS SET notify-keyspace-events AE")
    move("--yes")
    expect([move.nodes[0].call(line) for line in ("INCR n", "KEYS *")], [3, [b"n"]])


def missing_evictions():
    source = hosted("Eg$lshztxd", "maxmemory-policy allkeys-random")
    old = Client(source.port)
    old("SET n 1")
    move = Move(source.address, 1, PATIENT)
    move()
    old("SETTINGS SET maxmemory 1")
    move.nodes[0].logs("no event came for an eviction")


def changing_keys():
    """The switch compares the keys that the tool could not, and is undone if a write was missed."""
    source = hosted("AE")
    without_clients(source)
    old = Client(source.port, db=3)
    keys = {"n": "SET n 1 EX 9000", "h": "HSET h f 1", "l": "RPUSH l b a", "z": "ZADD z 0.1 m", "x": "XADD x * f 1", "s": "SADD s 1"}
    for line in *keys.values(), "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >":
        old(line)
    move = Move(source.address, 1, PATIENT, "--watch 0 --db 3:1")
    node = move.nodes[0]
    move()
    for line in "SETTINGS SET notify-keyspace-events E", "INCR n", "SETTINGS SET notify-keyspace-events AE":
        old(line)
    for wrong in "COMPARE", "COMPARE 1", "COMPARE 0 n", "COMPARE 99 n", "1 n":
        assert node.call("A2.MIGRATION SWITCH " + wrong) != b"OK", wrong
    expect(node.call("A2.MIGRATION SWITCH COMPARE 1 absent " + " ".join(f"1 {key}" for key in reversed(keys))), b"OK")
    until(lambda: move.status[b"busy"] == 0)
    assert b'the key "n" in database 1 differs' in move.status[b"failure"], move.status
    counts, done, moved = [], threading.Event(), Client(node.port, db=1)

    def count():
        while not done.is_set():
            counts.append(moved("INCR n"))
    (thread := threading.Thread(target=count, daemon=True)).start()
    until(lambda: counts)
    move("--yes")
    done.set(), thread.join()
    expect(counts, list(range(3, 3 + len(counts))))


def without_unblock():
    """Blocking commands keep their timeouts and lose no job, and the check says what the source refuses."""
    source = hosted("AE", "user default on nopass ~* &* +@all -client|unblock -client|pause")
    without_clients(source)
    move = Move(source.address, 1, PATIENT)
    output = move()
    assert all(text in output for text in ("refuses PSYNC, so its", "refuses CLIENT UNBLOCK", "cannot close it")), output
    client, waits = move.nodes[0].call, {"BLPOP jobs 0": "RPUSH jobs one", "XREAD BLOCK 0 STREAMS log $": "XADD log * f one"}
    start = time.monotonic()
    expect([client("BLPOP jobs 0.7"), time.monotonic() - start >= 0.7, client("BLPOP jobs -1")], [None, True, "timeout is negative"])
    expect(client("XREAD BLOCK -1000000 STREAMS log 0"), "timeout is negative")
    client("XGROUP CREATE named block $ MKSTREAM")
    expect(client("XREADGROUP GROUP block 0 STREAMS named >"), None)
    for _ in range(8):
        (leaving := Client(move.nodes[0].port)).send("BLPOP left 0")
        until(lambda: b"blocked_clients:1" in client("INFO clients"))
        leaving.wire.disconnect()
        until(lambda: b"blocked_clients:0" in client("INFO clients"))
        client("RPUSH left job")
        expect(client("LPOP left"), b"job")
    assert "cannot close it" in move("--yes", status=1)
    for flags in "", "--yes --writers-stopped":
        workers = [Client(move.nodes[0].port) for _ in waits]
        for worker, line in zip(workers, waits):
            worker.send(line)
        until(lambda: b"blocked_clients:2" in client("INFO clients"))
        move(flags)
        for worker, line in zip(workers, waits.values()):
            client(line)
            expect(str(worker.read()).count("one"), 1)


def forwarded_scripts():
    """The check sees the keys that a script computes, and --strong auto asks before it takes a whole database."""
    source = Redis()
    move = Move(source.address, 3, PATIENT)
    move("--strong auto")
    client = move.nodes[1].call
    take, renew = "return redis.call('LPOP', ARGV[1] .. ':mail')", "redis.call('INCR', KEYS[1]) return redis.call('INCR', ARGV[1])"
    client("RPUSH jobs:mail one"), client("EVAL", take, 0, "jobs"), client("EVAL", renew, 1, "other:1", "stats")
    until(lambda: "keyspaces for --strong 0:jobs:" in move("--check"))
    client("EVAL", renew, 1, "jobs:count", "stats")
    until(lambda: "all of database 0" in move.begin("--check").communicate()[0])
    assert "isolated region" in move("--yes", status=1)
    move("--yes --strong 0:")
    expect([client("A2.KEYSPACE OF jobs:mail"), client("EVAL", renew, 1, "jobs:count", "stats")], [b"db0", 3])


def definitions():
    """Search indexes and functions, which move apart from the keys."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "search.so", f"{SHIMS}/search_module.c"], check=True)
    source = Redis(f"loadmodule {os.path.abspath('search.so')}")
    move = Move(source.address, 1, PATIENT)
    client, old = move.nodes[0].call, Client(source.port, db=2)
    old("SET k 1"), client("FT.CREATE extra SCHEMA n NUMERIC")
    for name in "kept", "deleted":
        old("FUNCTION LOAD", f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end)")
    move()
    expect([old("_FT._CREATEIFNX i"), old("FT.ALIASADD later i")], [b"OK", b"OK"])
    assert "only the cluster has the search index extra" in move("--yes")
    assert b"i" in client("FT._LIST")
    expect([client(f"FT.INFO {alias}")[1] for alias in ("a", "later")] + client("FT.DICTDUMP d"), [b"i", b"i", b"lamp"])
    expect(client("FUNCTION DELETE deleted"), b"OK")
    without_clients(source)
    log, hold = (write(f"redis{source.port}/{name}", "") for name in ("definitions", "hold"))
    tool = move.begin("--back")
    until(lambda: os.path.getsize(log))
    for line in "FT.CREATE late SCHEMA n NUMERIC", "FT.ALIASADD other late", "FT.DROPINDEX i":
        expect(client(line), b"OK")
    os.remove(hold), tool.communicate()
    assert (sent := set(open(log).read().splitlines())) >= {"FT.CREATE late", "FT.ALIASADD other", "FT.DROPINDEX i"}, sent
    expect([library[1] for library in Client(source.port)("FUNCTION LIST")], [b"kept"])


def losses():
    """The way back needs no flush, and names what the source cannot hold before it loses it."""
    source = Redis('rename-command FLUSHALL ""', 'rename-command FLUSHDB ""')
    move = Move(source.address, 1, PATIENT)
    client = move.nodes[0].call
    Client(source.port)("MSET kept 1 deleted 1")
    move("--yes")
    for line in "DEL deleted", "INCR kept", "XADD events IDMP producer 1 * f v", "FT.CREATE titles SCHEMA n NUMERIC", "QUOTASET stock 5 0":
        assert not isinstance(client(line), str), line
    without_clients(source)
    refusal = move("--back", status=1)
    assert "second entry to events" in refusal and "a search index" in refusal and "the quotas stock" in refusal, refusal
    expect(client("INCR kept"), 3)
    assert "second entry to events" in move("--back --accept-losses")
    expect(Client(source.port)("MGET kept deleted"), [b"3", None])


def field_deadlines():
    """The way back leaves a source alone that cannot hold the TTLs of hash fields."""
    source = Redis()
    if source.client.info()["redis_version"] >= "7.4":
        source = Redis('rename-command HPEXPIREAT ""')
    move = Move(source.address, 1, PATIENT)
    client = move.nodes[0].call
    Client(source.port)("SET old 1")
    move("--yes --strong 0:s:")
    client("DEL old")
    for key in "cart", "s:cart":
        expect([client(f"HSET {key} f v"), client(f"HEXPIRE {key} 9000 FIELDS 1 f")], [1, [1]])
    without_clients(source)
    refusal = move("--back", status=1)
    assert "TTLs of hash fields, as in cart, s:cart" in refusal, refusal
    assert source.is_closed and source.client.keys() == [b"old"]
    expect([client(f"HPERSIST {key} FIELDS 1 f") for key in ("cart", "s:cart")], [[1], [1]])
    without_clients(source)
    move("--back")
    expect(sorted(source.client.keys()), [b"cart", b"s:cart"])


def redis_cluster():
    shards = [Redis("cluster-enabled yes", f"cluster-port {free_port()}") for _ in range(2)]
    for number, (shard, slots) in enumerate(zip(shards, ["0 8000", "8001 16383"])):
        for line in "ADDSLOTSRANGE " + slots, f"SET-CONFIG-EPOCH {number + 1}":
            Client(shard.port)("CLUSTER " + line)
    Client(shards[0].port)("CLUSTER MEET 127.0.0.1", shards[1].port, shards[1].client.config_get("cluster-port")["cluster-port"])
    until(lambda: all(b"cluster_state:ok" in Client(shard.port)("CLUSTER INFO") for shard in shards))
    move = Move(shards[0].address, 1, PATIENT)
    client, listener = move.nodes[0].call, Client(move.nodes[0].port)
    listener("SUBSCRIBE news")
    keys = {b"k%d" % number for number in range(100)}
    for count, flag in enumerate(["", "--yes", "--back"], 1):
        if flag == "--back":
            without_clients(*shards)
        move(flag)
        client.wire.send_packed_command(client.wire.pack_commands([("INCR", key) for key in keys]))
        expect([client.read() for _ in keys], [count] * 100)
        expect([client("DBSIZE"), set(client("KEYS *")), scan(client, "SCAN")], [100, keys, keys])
        expect(transaction(client, "INCR {a}x", "DEL {a}x"), [1, 1])
        client("PUBLISH news", count)
        expect(int(listener.read()[2]), count)


def sentinel():
    """Forwarding follows a failover, and none opens the source after the switch."""
    first, second, monitor = start_under_sentinel()
    move = Move(f"redis+sentinel://{monitor.address}/main", 1, PATIENT)
    client = move.nodes[0].call
    move()
    expect(client("INCR n"), 1)
    until(lambda: second.client.get("n") == b"1")
    until(lambda: Client(monitor.port)("SENTINEL FAILOVER main") == b"OK", pause_seconds=0.2)
    until(lambda: Client(second.port)("ROLE")[0] == b"master")
    first.kill()
    until(lambda: client("GET n") == b"1")
    first.start()
    until(lambda: Client(first.port)("REPLICAOF 127.0.0.1", second.port) != "closed")
    until(lambda: b"connected" in list(Client(first.port)("ROLE")))
    until(lambda: monitor.client.sentinel_master("main")["port"] == second.port)
    expect(client("INCR n"), 2)
    move("--yes")
    expect([client("INCR n"), first.is_closed, second.is_closed], [3, True, True])


def crashes():
    """Kills the tool, the following node and the source in each phase, while a strong counter is incremented."""
    source = Redis("appendonly yes", "appendfsync always")
    move = Move(source.address, 3, "--fsync always --region r{number} --enable-debug-command yes", is_plain=True)
    move("--strong 0:s:")
    confirmed, uncertain, is_over = [], [], threading.Event()

    def count(client):
        while not is_over.wait(0.01):
            reply = client("INCR s:n")
            if isinstance(reply, int):
                confirmed.append(reply)
            elif not reply.startswith("TRYAGAIN"):
                uncertain.append(reply)
    writers = [threading.Thread(target=count, args=[Client(node.port)], daemon=True) for node in move.nodes[1:]]
    for writer in writers:
        writer.start()
    random.seed(seed := seeds(1)[0])
    for name, victim in ("tool", None), ("node", move.nodes[0]), ("source", source):
        for phase in b"preparing freezing closed switched returning draining drained returned".split():
            flag, opposite = ("--back", "--yes") if phase.startswith((b"r", b"d")) else ("--yes", "--back")
            delay_links(move)
            source.client.connection_pool.disconnect()
            move(opposite)
            tool = move.begin(flag + " --ignore-obstacles")
            until(lambda: move.status[b"phase"] == phase or tool.poll() is not None, pause_seconds=0)
            time.sleep(random.choice([0, random.random() / 20]))
            tool.kill(), tool.communicate()
            if victim:
                victim.kill(), victim.start(), move.await_nodes()
            until(lambda: (status := move.status)[b"phase"] in (None, b"forwarding") and not status[b"busy"])
            expect(source.is_closed, move.status[b"phase"] is None)
            print(f"seed {seed}: the {name} dies in {phase.decode()}, and {'a2' if source.is_closed else 'Redis'} has the data", flush=True)
    is_over.set()
    for writer in writers:
        writer.join()
    total = int(move.nodes[0].call("GET s:n"))
    print(f"{len(confirmed)} increments confirmed, {len(uncertain)} uncertain, and the counter is {total}")
    assert len(set(confirmed)) == len(confirmed) <= total <= len(confirmed) + len(uncertain)


def delay_links(move):
    for node in move.nodes:
        for other in set(move.nodes) - {node}:
            expect(node.call("A2.LINK", other.number, "DELAY", 20), b"OK")


def figures():
    """Prints the cost of forwarding, and the longest wait in a switch of a million keys with 40 ms between the nodes."""
    source = Redis("enable-debug-command yes")
    for line in "900000 key 100", "100000 s 100":
        source.client.execute_command("DEBUG POPULATE " + line)
    source.client.connection_pool.disconnect()
    move = Move(source.address, 3, "--region r{number} --enable-debug-command yes", "--watch 0 --no-verify", is_plain=True)
    delay_links(move)
    move()
    move.nodes[0].call("WAIT 2 20000")

    def rate(server):
        output = subprocess.check_output(f"redis-benchmark -p {server.port} -c 1 -n 10000 --csv GET key:1".split(), text=True)
        return float(output.splitlines()[-1].split(",")[1].strip('"'))
    print(f"a forwarded GET takes {statistics.median(rate(source) / rate(move.nodes[1]) for _ in range(7)):.2f} times a direct one")
    for flags in "--yes", "--back", "--yes --strong 0:s:", "--back":
        tool, waits, begin = move.begin(flags), [], time.monotonic()
        while tool.poll() is None:
            start = time.monotonic()
            assert isinstance(reply := move.nodes[2].call("INCR n"), int), reply
            waits.append(time.monotonic() - start)
            time.sleep(0.002)
        assert tool.returncode == 0, tool.stdout.read()
        print(f"{flags}: {time.monotonic() - begin:.0f} s, in which a client waits at most {max(waits) * 1000:.0f} ms", flush=True)


def damaged_dump():
    node = Node("")
    keys = b"".join(b"\0\5k%04d\1v" % number for number in range(5000))
    large = b"\0\5large" + struct.pack(">BI", 0x80, 600_000) + b"0123456789" * 60_000

    def load(path, ending):
        dump = b"REDIS0012" + large + keys + ending
        with open("dump.rdb", "wb") as file:
            file.write(dump)
        return subprocess.run([BINARY, "snapshot", "import-rdb", path, "--into", f":{node.port}"], input=dump, capture_output=True, timeout=50)

    # A checksum of zero is not verified.
    end = b"\xff" + bytes(8)
    for path in "dump.rdb", "-", "/dev/stdin":
        for ending in b"\xffchecksum", b"", b"\0\5k0000\1w" + end:
            expect([path, ending, load(path, ending).returncode, node.call("DBSIZE")], [path, ending, 5, 0])
    expect([load("-", end).returncode, node.call("DBSIZE")], [0, 5001])
    assert node.call("GET large") == b"0123456789" * 60_000


def start_liar(replies):
    """A server that answers each command by its name alone. Returns its port."""
    listener = socket.create_server(("127.0.0.1", 0))
    usual = {b"PING": b"+PONG\r\n", b"HELLO": b"-ERR unknown command\r\n", b"FUNCTION": b"-ERR unknown command\r\n",
             b"DUMP": b"$-1\r\n", b"INFO": b"$11\r\nrole:master\r\n"}

    def serve(connection):
        file = connection.makefile("rb")
        try:
            while line := file.readline():
                words = [file.read(int(file.readline()[1:]) + 2)[:-2].upper() for _ in range(int(line[1:]))]
                if words[:2] != [b"REPLCONF", b"ACK"]:
                    connection.sendall({**usual, **replies}.get(words[0], b"+OK\r\n"))
        except OSError:
            pass

    def accept():
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1]


def lying_source():
    node = Node("--memory-limit 100mb")
    counts = b"# Keyspace\r\ndb0:keys=1000,expires=0\r\n"
    nothing = b"*2\r\n$1\r\n0\r\n*0\r\n"
    for replies, text in ({}, "does not list its databases"), ({b"INFO": b"$%d\r\n%s\r\n" % (len(counts), counts)}, "returned only 0"):
        done = a2(f"snapshot import-rdb redis://127.0.0.1:{start_liar({b'SCAN': nothing, **replies})} --into :{node.port}")
        assert done.returncode != 0 and text in str(done.stderr), done

    # Each back reference of three bytes repeats 264 bytes.
    packed = b"\0a" + b"\xe0\xff\0" * 400_000
    dump = b"REDIS0012\0\1k\xc3" + struct.pack(">BIBI", 0x80, len(packed), 0x80, 1 + 264 * 400_000) + packed + b"\xff" + bytes(8)
    port = start_liar({b"PSYNC": b"+FULLRESYNC %s 0\r\n$%d\r\n%s" % (b"a" * 40, len(dump), dump)})
    expect(node.call(f"REPLICAOF 127.0.0.1 {port}"), b"OK")
    until(lambda: "does not fit into memory" in node.log)


def endless_replies():
    """Neither one reply nor the messages before it take a node past its memory-limit."""
    node = Node("--memory-limit 100mb")
    for reply in b"*2000000000\r\n" + b":1\r\n" * 4_000_000, b"$4000000000\r\n", b">1\r\n:1\r\n" * 2_000_000:
        port = start_liar({b"INFO": reply})
        expect(node.call(f"REPLICAOF 127.0.0.1 {port} FORCE"), b"OK")
        until(lambda: f"{port} need too much memory" in node.log, 20)
        expect(node.call("REPLICAOF NO ONE"), b"OK")
    until(lambda: node.call("SET k v") == b"OK")
    assert "need too much memory" in node.call(f"MIGRATE 127.0.0.1 {port} k 0 20000")


def endless_scan():
    counts = b"# Keyspace\r\ndb0:keys=1,expires=0\r\n"
    port = start_liar({b"INFO": b"$%d\r\n%s\r\n" % (len(counts), counts), b"SCAN": b"*2\r\n$1\r\n7\r\n*0\r\n"})
    done = a2(f"snapshot import-rdb redis://127.0.0.1:{port} -o endless.a2s", 30)
    assert done.returncode == 1 and "SCAN has not ended" in done.stderr and not os.path.exists("endless.a2s"), done


run(globals())
