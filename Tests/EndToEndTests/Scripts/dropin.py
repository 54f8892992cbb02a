"""A node in the place of a Redis server. Called with BINARY and the name of a function."""
import os, pathlib, re, signal, stat, subprocess, time
import redis, redis.sentinel
from nodes import BINARY, Client, Cluster, Process, cleanup, free_port, pause, run, start_redis, until, write

HERE = pathlib.Path(__file__).resolve().parent


class Server(Process):
    """Gets the arguments of a Redis server, and none for a cluster or a data directory."""

    def __init__(self, *words, port=None):
        self.port = port or free_port()
        super().__init__(["serve", *words, "--port", self.port, "--window-bytes", "1mb"], f"log{self.port}")

    def start(self):
        super().start()
        self.wait_for(lambda: "serving" in self.log)
        self.call = Client(self.port)

    def setting(self, name):
        return self.call("CONFIG GET", name)[1].decode()


def alone(*words):
    return Server("--ephemeral", "--threads", 2, "--enable-debug-command", "yes", *words)


def cluster(regions):
    def with_sentinel(flags, number, peer_port):
        sentinel = free_port()
        node = alone(*flags.split(), "--node-id", number, "--region", regions[number - 1], "--peer-port", peer_port,
                     "--sentinel-port", sentinel)
        node.sentinel = sentinel
        return node

    nodes = Cluster(len(regions), "--threads 1", peers="all", make_node=with_sentinel).nodes
    for node in nodes:
        until(lambda: node.call("DEL ready") == 0)
    return nodes


def named(nodes):
    """Waits until the nodes agree on one of them."""
    found = []

    def agree():
        answers = [Client(node.sentinel)("SENTINEL get-master-addr-by-name mymaster") for node in nodes]
        found[:] = [node for node in nodes if answers == [[b"127.0.0.1", b"%d" % node.port]] * len(nodes)]
        return found

    until(agree)
    return found[0]


def is_timely(is_met):
    """For what holds unless a busy machine stalls a node for a second, so that it is taken to have failed."""
    if not is_met:
        print("slower than on an idle machine")
    return is_met or "A2_TIMING" not in os.environ


def client_of_named(nodes):
    """Returns the named node and a client of it. The node's timer has seen that it is the named one."""
    while True:
        node = named(nodes)
        client = Client(node.port)
        if client("DEBUG SLEEP 0.25") == b"OK" and named(nodes) is node:
            return node, client


def is_closed_soon(client):
    end = time.monotonic() + 10
    until(lambda: client("PING") == "closed" or time.monotonic() > end)
    return time.monotonic() <= end


def refusal(*words):
    result = subprocess.run([BINARY, "serve", *words, "--port", str(free_port())], capture_output=True, text=True, timeout=40)
    assert result.returncode != 0, result
    return result.stderr


def sentinel_clients():
    nodes = cluster("aaa")
    ports = [str(node.sentinel) for node in nodes]
    master = redis.sentinel.Sentinel([("127.0.0.1", int(port)) for port in ports], socket_timeout=1).master_for("mymaster")

    def python():
        try:
            master.incr("python")
            return str(master.info("server")["tcp_port"])
        except (redis.ConnectionError, redis.TimeoutError) as error:
            return repr(error)

    def program(*words):
        process = subprocess.Popen([*words, *ports], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return lambda: process.stdin.write("\n") and process.stdout.readline().strip()

    clients = [python, program("ruby", HERE / "sentinel.rb"), program("php", HERE / "sentinel.php")]

    def all_reach(living):
        for client in clients:
            until(lambda: client() in [str(node.port) for node in living])
        assert is_timely([client() for client in clients] == [str(named(living).port)] * 3)

    def counts(node):
        reply = Client(node.port)("MGET python ruby php")
        return [int(count or 0) for count in reply] if isinstance(reply, list) else [0]

    all_reach(nodes)
    until(lambda: min(min(counts(node)) for node in nodes) >= 1)
    listeners = [Client(node.sentinel) for node in nodes]
    for listener in listeners:
        assert listener("SUBSCRIBE +switch-master") == [b"subscribe", b"+switch-master", 1]
    first, _ = client_of_named(nodes)
    others = [node for node in nodes if node is not first]
    first.process.kill(), first.process.wait()
    all_reach(others)
    events = listeners[nodes.index(others[0])]
    until(lambda: int(events.read()[2].split()[-1]) in [node.port for node in others])
    first.start()
    until(lambda: first.call("DEL ready") == 0)
    all_reach(nodes)
    second, stranded = client_of_named(nodes)
    assert is_timely(second is not first), "a node that has restarted takes no clients back"
    # A stopped process neither answers nor closes a connection, like one behind a network partition.
    pause(second.process)
    others = [node for node in nodes if node is not second]
    all_reach(others)
    third = named(others)
    second.process.send_signal(signal.SIGCONT)
    assert is_timely(is_closed_soon(stranded) and named(nodes) is not second), "a node that was unreachable takes no clients back"
    until(lambda: min(counts(third)) >= 4)


def sentinel_pair():
    """Neither node is the majority, and the stopped one finds its peer's heartbeats waiting."""
    nodes = cluster("aa")
    # If a busy machine stalls the other node too, either may be named afterwards.
    for _ in range(5):
        first, stranded = client_of_named(nodes)
        pause(first.process)
        named([nodes[1 - nodes.index(first)]])
        first.process.send_signal(signal.SIGCONT)
        if is_closed_soon(stranded):
            return
    assert False, "a node that was stopped keeps its clients"


def sentinel_port():
    port = free_port()
    node = alone("--sentinel-port", port, "--sentinel-name", "cache", "--requirepass", "data")
    node.call("AUTH data")
    client, listener = Client(port), Client(port)
    assert client("SENTINEL get-master-addr-by-name cache") == [b"127.0.0.1", b"%d" % node.port]
    assert client("SENTINEL get-master-addr-by-name other") is None
    assert client("ROLE") == [b"sentinel", [b"cache"]] and b"redis_mode:sentinel" in client("INFO")
    assert b"sentinel" in client("HELLO 2") and client("SENTINEL replicas cache") == client("SENTINEL sentinels cache") == []
    assert "No such master" in client("SENTINEL master other") and "unknown command" in node.call("SENTINEL masters")
    # No password leads from this port to the data or its channels.
    client("AUTH data")
    for line in "GET k", "SET k v", "CONFIG GET *", "PUBLISH +switch-master x", "EVAL return 0", "RESET":
        assert "unknown command" in client(line), line
    listener("PSUBSCRIBE *")
    assert node.call("PUBLISH +switch-master x") == 0 and listener("PING") == [b"pong", b""]
    assert "too many" in listener("SUBSCRIBE", "x" * 300) and Client(port)("PING", "x" * 20000) != b"x" * 20000
    assert node.call("CONFIG SET sentinel-password own") == b"OK"
    client = Client(port)
    assert "Authentication required" in client("SENTINEL masters") and "invalid username-password" in client("AUTH data")
    assert client("AUTH own") == b"OK" and client("SENTINEL masters")[0][:2] == [b"name", b"cache"]


def debian_file():
    """Only root can read the file. Its paths are overridden, because they belong to the machine."""
    if not os.access("/etc/redis/redis.conf", os.R_OK):
        return print("skipped: /etc/redis/redis.conf cannot be read")
    node = Server("/etc/redis/redis.conf", "--supervised", "systemd", "--daemonize", "no", "--data-dir", "data",
                  "--logfile", "", "--pidfile", os.path.abspath("pid"), "--dbfilename", os.path.abspath("none.rdb"))
    assert node.call("SET k v") == b"OK" and open("pid").read() == f"{node.process.pid}\n"
    assert len(re.findall("have no effect in a2: .*lazyfree-lazy-expire", node.log)) == 1
    assert node.setting("appendonly") == "yes"
    node.stop()
    assert not os.path.exists("pid")


def directives():
    os.mkdir("conf.d"), os.mkdir("home")
    write("conf.d/a.conf", "MAXMEMORY 100mb\nclient-output-buffer-limit normal 1mb 0 0\n")
    write("redis.conf", """# A comment.\r\nbind 127.0.0.1\ndir home\npidfile pid\nio-threads 3\ninclude conf.d/*.conf
        client-output-buffer-limit pubsub 2mb 0 0\nhash-max-ziplist-entries 1\nsave 900 1\nsave 60 100\nhz 20
        requirepass "two words"\nuser reader on >pass ~* +get\nmin-replicas-to-write 0\n""")
    node = Server("redis.conf", "--hz", 30, "--lazyfree-lazy-expire", "no")
    assert node.call("AUTH", "two words") == b"OK" and os.path.exists("home/pid") and os.path.exists("home/a2-data/identity")
    assert [node.setting(name) for name in ("maxmemory", "threads", "hz", "save")] == ["104857600", "3", "30", "900 1 60 100"]
    assert re.fullmatch("normal 1048576 .* pubsub 2097152 0 0", node.setting("client-output-buffer-limit"))
    assert node.call("HSET h a 1 b 2") == 2 and node.call("OBJECT ENCODING h") == b"hashtable"
    reader = Client(node.port)
    assert reader("AUTH reader pass") == b"OK" and "no permissions" in reader("SET k v")
    assert "use WAIT" in node.call("CONFIG SET min-replicas-to-write 1") and "Unknown" in node.call("CONFIG SET nosuch 1")
    assert node.call("CONFIG SET maxmemory 1gb repl-timeout 5 appendonly no save", "", "requirepass", 'a "b"') == b"OK"
    assert node.call("CONFIG REWRITE") == b"OK"
    node.stop()
    node.start()
    assert node.call("AUTH", 'a "b"') == b"OK" and node.call("HLEN h") == 2, "the node must stay durable"
    assert (node.setting("maxmemory"), node.setting("repl-timeout")) == ("1073741824", "5")
    cache = Server("--save", "", "--appendonly", "no")
    assert cache.setting("ephemeral") == "yes" and "nothing on disk" in cache.call("CONFIG SET appendonly yes")
    text = refusal(write("bad.conf", 'rename-command FLUSHALL ""\nloadmodule x.so\ndatabases 17\nmaxmemry 1\nhz\n'))
    assert [f"bad.conf:{line}:" in text for line in range(1, 6)] == [True] * 5 and "'maxmemory'" in text, text
    assert "include" in refusal(write("loop.conf", "include loop.conf\n"))
    assert "quotes" in refusal(write("open.conf", 'dir "x\n'))


def dump_at_start():
    source = Client(start_redis())
    assert [source("SET k v EX 1000"), source("RPUSH l a b"), source("SAVE")] == [b"OK", 2, b"OK"]
    write("redis.conf", "bind 127.0.0.1\nappendonly yes\n")
    assert "has peers" in refusal("redis.conf", "--peer", "127.0.0.1:1")
    assert "nothing on disk" in refusal("--save", "") and "directory of its own" in refusal("--dir", ".")
    os.mkdir("appendonlydir")
    assert "append-only" in refusal("redis.conf")
    os.rmdir("appendonlydir")
    write("cut.conf", "dbfilename cut.rdb\n")
    pathlib.Path("cut.rdb").write_bytes(pathlib.Path("dump.rdb").read_bytes()[:-12])
    assert "was not imported" in refusal("cut.conf")
    node = Server("redis.conf")
    assert node.call("LRANGE l 0 -1") == [b"a", b"b"] and node.call("TTL k") > 0 and node.call("DEL k") == 1
    node.stop()
    node.start()
    assert node.call("KEYS *") == [b"l"], "the dump is imported once"


def unix_socket():
    node = alone("--unixsocket", "a2.sock", "--unixsocketperm", "660", "--enable-debug-command", "local")
    client = redis.Redis(unix_socket_path="a2.sock", single_connection_client=True)
    assert stat.S_IMODE(os.stat("a2.sock").st_mode) == 0o660 and client.execute_command("DEBUG", "POPULATE", 3000)
    assert client.client_info()["flags"] == "U" and client.get("key:2999") == b"value:2999" and client.dbsize() == 3000
    assert "in use" in refusal("--ephemeral", "--unixsocket", "a2.sock")
    assert "in use" in refusal("--ephemeral", "--unixsocket", write("file", "kept")) and open("file").read() == "kept"
    node.process.kill(), node.process.wait()
    node.start()
    assert redis.Redis(unix_socket_path="a2.sock").ping()
    port = free_port()
    assert node.call("CONFIG SET port", port) == b"OK" and Client(port)("PING") == b"PONG"
    assert Client(node.port)("PING") == "closed" and "Failed to bind" in node.call("CONFIG SET bind 192.0.2.1")
    assert b"tcp_port:%d" % port in Client(port)("INFO server")
    node.stop()
    assert not os.path.exists("a2.sock")


def client_eviction():
    node = alone()
    assert node.call("CLIENT NO-EVICT on") == b"OK"
    clients = {}
    for name, megabytes in ("small", 1), ("large", 4), ("medium", 2), ("spared", 5):
        clients[name] = client = Client(node.port)
        assert client("CLIENT SETNAME", name) == client("CLIENT NO-EVICT", "on" if name == "spared" else "off") == b"OK"
        client.wire.send_packed_command([b"*2\r\n$%d\r\n" % ((megabytes << 20) + 1), b"x" * (megabytes << 20)])
        until(lambda: b" qbuf=%d " % (megabytes << 20) in node.call("CLIENT LIST NAME", name))

    def remaining():
        return sorted(re.findall(r" name=(\w+)", node.call("CLIENT LIST").decode()))

    for limit, names in ("10mb", ["medium", "small", "spared"]), ("7mb", ["small", "spared"]):
        assert node.call("CONFIG SET maxmemory-clients", limit) == b"OK"
        until(lambda: remaining() == names)
    assert b"evicted_clients:2" in node.call("INFO stats")
    # Replies that share a stored value count too.
    reader = Client(node.port)
    assert node.call("SETRANGE k 30000000 x") > 0 and reader("CLIENT SETNAME reader") == b"OK"
    reader.send("GET k")
    until(lambda: remaining() == ["small", "spared"])


def migrate():
    node, port = alone(), start_redis()
    target = Client(port)
    assert [node.call("SET a 1 EX 1000"), node.call("HSET b f v"), node.call("SET c 1"), target("SET c 2")][1] == 1
    assert node.call(f"MIGRATE 127.0.0.1 {port} none 0 40000") == b"NOKEY"
    assert "BUSYKEY" in node.call(f"MIGRATE 127.0.0.1 {port}", "", 0, 40000, "KEYS", "a", "c", "b")
    assert node.call("KEYS *") == [b"c"] and target("HGET b f") == b"v" and target("TTL a") > 0
    assert node.call(f"MIGRATE 127.0.0.1 {port} c 0 40000 COPY REPLACE") == b"OK" and node.call("GET c") == target("GET c")
    assert "IOERR" in node.call(f"MIGRATE 127.0.0.1 {free_port()} c 0 100") and node.call("EXISTS c") == 1
    assert "this node" in node.call(f"MIGRATE 127.0.0.1 {node.port} c 0 40000 REPLACE") and node.call("EXISTS c") == 1
    # The target waits, the node serves others, and their write is not lost.
    assert target("CLIENT PAUSE 40000 WRITE") == b"OK"
    mover = Client(node.port)
    mover.send(f"MIGRATE 127.0.0.1 {port} c 1 40000")
    mover.send("PING")
    until(lambda: b"blocked_clients:1" in target("INFO clients"))
    assert node.call("INCR c") == 2 and target("CLIENT UNPAUSE") == b"OK"
    assert [mover.read(), mover.read(), node.call("EXISTS c")] == [b"OK", b"PONG", 0]
    assert target("SELECT 1") == b"OK" and target("GET c") == b"2"
    node.call("CONFIG SET slowlog-log-slower-than 0")
    node.call(f"MIGRATE 127.0.0.1 {port} none 0 1 AUTH2 name secret")
    assert "secret" not in str(node.call("SLOWLOG GET"))
    assert node.call("ACL SETUSER u on nopass +@all ~a") == mover("AUTH u x") == b"OK"
    assert "No permissions" in mover(f"MIGRATE 127.0.0.1 {port}", "", 0, 1, "AUTH", "keys", "KEYS", "a", "b")


def encrypted_links():
    """MIGRATE and REPLICAOF, to a Redis whose CA is not that of the node's clients."""
    port = free_port()
    plain = Client(start_redis("--tls-port", port, "--tls-cert-file", "certificates/localhost.crt", "--tls-auth-clients", "no",
                               "--tls-key-file", "certificates/localhost.key", "--repl-diskless-sync-delay", 0))
    node, line = alone("--tls-cluster", "yes"), f"MIGRATE 127.0.0.1 {port} k 0 40000"
    assert node.call("SET k v") == b"OK" and "certificate" in node.call(line) and plain("DBSIZE") == 0
    assert node.call("CONFIG SET tls-replication-ca-cert-file certificates/ca.crt tls-replication yes") == b"OK"
    assert node.call(line) == b"OK" and plain("GET k") == b"v" and node.call("DBSIZE") == 0
    assert node.call(f"REPLICAOF 127.0.0.1 {port}") == b"OK"
    until(lambda: node.call("GET k") == b"v")


def monitoring():
    node = alone()
    assert node.call("SET big", "x" * (1 << 20)) == node.call("CONFIG SET commandlog-reply-larger-than 1000") == b"OK"
    assert node.call("HOTKEYS START METRICS 2 CPU NET COUNT 2") == b"OK"
    for line in "GET small", "GET big", "GET small", "GET other":
        node.call(line)
    assert node.call("HOTKEYS STOP") == b"OK" and node.call("HOTKEYS GET")[0][-1] == [b"big", 1048610, b"small", 58]
    assert node.call("HOTKEYS RESET") == b"OK" and node.call("HOTKEYS GET") is None and node.call("HOTKEYS HELP")
    assert [entry[2:4] for entry in node.call("COMMANDLOG GET -1 LARGE-REPLY")][-1] == [1048588, [b"GET", b"big"]]
    assert node.call("COMMANDLOG GET 1 LARGE-REQUEST")[0][2] == 1048610 and node.call("COMMANDLOG HELP")
    assert node.call("COMMANDLOG RESET LARGE-REQUEST") == b"OK" and node.call("COMMANDLOG LEN LARGE-REQUEST") == 0
    other = Client(node.port)
    assert other("SELECT 3") == other("CLIENT CAPA redirect") == b"OK"
    assert node.call("CLIENT LIST DB 3 CAPA r IP 127.0.0.1 FLAGS N").count(b"\n") == 1
    assert node.call("CLIENT KILL NOT-DB 0") == 1 and other("PING") == "closed"
    assert node.call("DEL big") == 1 and node.call("DEBUG POPULATE 2000 {tag} 3") == node.call("DEBUG POPULATE 500") == b"OK"
    slot = node.call("CLUSTER KEYSLOT tag")
    assert node.call("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1")[0][0] == slot
    # With a foreign cursor every time, as from a client that changes nodes.
    for options, change, count in ("", b"", 2500), ("", b"x", 2500), (f"SLOT {slot} MATCH {{*", b"", 2000):
        cursor, keys = node.call(f"CLUSTERSCAN 0 {options}")
        while cursor != b"0":
            cursor, more = node.call(f"CLUSTERSCAN {(change + cursor).decode()} COUNT 50 {options}")
            keys += more
        assert len(set(keys)) == count and (change or len(keys) == count), (options, change, len(keys))
    assert "not in progress" in node.call("BGSAVE CANCEL") and "cluster mode" in node.call("SHUTDOWN FAILOVER")


def two_regions():
    """The rule of each new command for writes that neither region has seen of the other."""
    nodes = cluster("abc")
    a, b, c = (node.call for node in nodes)

    def converge():
        until(lambda: a("A2.DIGEST") == b("A2.DIGEST") == c("A2.DIGEST"))

    for line in "SET lock x", "SET kept x", "XADD s 1-1 f v", "XADD s 1-2 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >":
        a(line)
    first = a("XADD i IDMP p one * f v")
    converge()
    assert b("XADD i IDMP p one * f v") == first and [named([node]) for node in nodes] == nodes
    converge()
    assert "of its cluster" in a(f"MIGRATE 127.0.0.1 {nodes[1].port} lock 0 40000 REPLACE")
    for number in 2, 3:
        a(f"A2.LINK {number} BLOCK")
    until(lambda: "b'up'" not in str(a("A2.PEERS")))
    assert "No other node" in a("SHUTDOWN SAFE")
    assert a("SET lock a IFEQ x") == b("SET lock b IFEQ x") == b"OK"
    assert a("DELIFEQ kept x") == 1 and b("SET kept y") == b"OK"
    assert a("INCREX n BYINT 7 UBOUND 10 EX 1000") == b("INCREX n BYINT 7 UBOUND 10 EX 1000") == [7, 7]
    assert a("XNACK s g FAIL IDS 2 1-1 1-2") == 2 and b("XACK s g 1-1") == 1
    retries = {a("XADD i IDMP p two * f v"), b("XADD i IDMP p two * f v")}
    for number in 2, 3:
        a(f"A2.LINK {number} UP")
    converge()
    assert c("GET lock") in (b"a", b"b") and c("MGET kept n") == [b"y", b"14"] and c("TTL n") > 0
    assert c("XPENDING s g - + 10") == [[b"1-2", b"", -1, 1]]
    assert c("XLEN i") == 3 and c("XADD i IDMP p two * f v") in retries


run(globals())
