"""The steps of SecurityTests: security.py BINARY NAME."""
import contextlib, os, random, select, shutil, signal, socket, ssl, subprocess, threading
from nodes import BINARY, Client, Node, a2, run, seeds, start_redis, trusting, until, write

SECRETS = ["0123456789abcdef-one\n", "0123456789abcdef-two\n"]


def dial(node, context):
    return context.wrap_socket(socket.create_connection(("127.0.0.1", node.tls_port), 40), server_hostname="localhost")


def versions():
    node = Node()
    for version in ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2:
        context = trusting()
        context.maximum_version = version
        wire = dial(node, context)
        wire.send(b"PING\r\n")
        assert wire.recv(99) == b"+PONG\r\n"
        wire.unwrap()
    assert node.call("CONFIG SET tls-protocols TLSv1.3") == b"OK"
    with contextlib.suppress(OSError):
        dial(node, context)
        assert False, "TLS 1.2 is still spoken"
    assert "accepts only" in node.call("CONFIG SET tls-protocols TLSv1")


def records():
    """Cut at every byte and half closed; then more than sockets hold, to a reader that comes late."""
    node = Node()
    wire, incoming, outgoing = socket.create_connection(("127.0.0.1", node.tls_port), 40), ssl.MemoryBIO(), ssl.MemoryBIO()
    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    session = trusting().wrap_bio(incoming, outgoing, server_hostname="localhost")

    def drip():
        for byte in outgoing.read():
            wire.send(bytes([byte]))
            node.call("PING")

    while True:
        with contextlib.suppress(ssl.SSLWantReadError):
            session.write(b"INCR n\r\nINCR n\r\n")
            break
        drip()
        incoming.write(wire.recv(1 << 16))
    drip()
    wire.shutdown(socket.SHUT_WR)
    incoming.write(wire.makefile("rb").read())
    assert session.read() == b":1\r\n:2\r\n"
    client, values = Client(node.tls_port, tls=True), [os.urandom(size) for size in (1, 16384, 70000, 20 << 20)]
    for value in values * 2:
        client.send("SET k", value)
        client.send("GET k")
    for value in values * 2:
        assert client.read() == b"OK" and client.read() == value


def wrong_port():
    node = Node()
    assert Client(node.tls_port)("PING") in ("this port requires TLS: connect with --tls or a rediss:// URI", "closed")
    node.logs("sent plain text")
    assert Client(node.port, tls=True)("PING") == "closed"
    until(lambda: b"a2_tls_handshakes_failed:2" in node.call("INFO stats"))


def client_certificates():
    for line in "client shop", "authority --dir other", "client shop --dir other":
        assert a2("certificates " + line).returncode == 0
    assert "already exists" in a2("certificates client shop").stderr
    assert os.stat("certificates/client.shop.key").st_mode & 0o777 == 0o600
    node = Node("--tls-ca-cert-file certificates/ca.crt --tls-auth-clients-user CN")
    name = lambda stem: Client(node.tls_port, tls=True, ssl_certfile=stem + ".crt", ssl_keyfile=stem + ".key")("ACL WHOAMI")
    assert "nopass is refused" in node.call("ACL SETUSER shop on nopass")
    node.call("ACL SETUSER shop on +@all")
    assert name("certificates/client.shop") == b"shop"
    assert name("other/client.shop") == name("certificates/localhost") == Client(node.tls_port, tls=True)("PING") == "closed"
    node.call("ACL SETUSER shop off")
    assert name("certificates/client.shop") == b"default"


def reload():
    node = Node()
    shown = lambda: dial(node, trusting()).getpeercert(True)
    client, first = Client(node.tls_port, tls=True), shown()
    identifier = client("CLIENT ID")
    a2("certificates server next localhost --days 5")
    shutil.copy("certificates/next.crt", "certificates/localhost.crt")
    node.process.send_signal(signal.SIGHUP)
    node.logs("the previous certificate remains in use")
    assert shown() == first
    shutil.copy("certificates/next.key", "certificates/localhost.key")
    assert node.call("CONFIG SET tls-cert-file certificates/localhost.crt") == b"OK"
    assert shown() != first and client("CLIENT ID") == identifier
    node.logs("expires soon")


def tools():
    node = Node()
    trust, port = "--cacert certificates/ca.crt", node.tls_port
    node.call("SET k", "x" * 300000)
    assert len(a2(f"console {trust} -p {port} GET k").stdout) > 300000
    assert "PONG" in a2(f"console --insecure -p {port} PING").stdout
    assert "verify failed" in a2(f"console -u rediss://127.0.0.1:{port} PING").stderr
    assert "mismatch" in a2(f"console {trust} --sni elsewhere -p {port} PING").stderr
    for flag in "--sni", "--cacert":
        empty = subprocess.run([BINARY, "console", "--tls", flag, "", "-p", str(port), "PING"], capture_output=True, text=True)
        assert empty.returncode == 2 and flag + " is empty" in empty.stderr, empty
    for line in f"bench {trust} -p {port} -n 200 -c 3 -t set", f"inspect digest {trust} --node 127.0.0.1:{port}", f"console {trust} -p {port} :status":
        result = a2(line)
        assert result.returncode == 0, result


def mixed_schemes():
    old, new = Node(), Node(number=2)
    old.call("SET k v")
    trust, plain, encrypted = "--cacert certificates/ca.crt", f"redis://127.0.0.1:{old.port}", f"rediss://127.0.0.1:{new.tls_port}"
    result = a2(f"snapshot import-rdb {plain} --into {encrypted} {trust}")
    assert result.returncode == 0 and new.call("GET k") == b"v", result
    # In these cases the user expects TLS, so nothing may be sent without it.
    for line in f"snapshot import-rdb {plain} --into {encrypted} {trust} --tls", f"console {trust} {plain} ECHO {encrypted}":
        assert a2(line).returncode == 3, line


def relay(node, opens_tls=False):
    """A port that passes links on to the node, and what it has seen."""
    listener, seen = socket.create_server(("127.0.0.1", 0)), bytearray()

    def carry(near):
        with contextlib.suppress(OSError), near:
            far = socket.create_connection(("127.0.0.1", node()))
            if opens_tls:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain("certificates/localhost.crt", "certificates/localhost.key")
                near, far = context.wrap_socket(near, server_side=True), ssl._create_unverified_context().wrap_socket(far)
            while True:
                for ready in select.select([near, far], [], [])[0]:
                    if not (piece := ready.recv(1 << 20)):
                        return
                    seen.extend(piece)
                    (far if ready is near else near).sendall(piece)

    def accept():
        while True:
            threading.Thread(target=carry, args=[listener.accept()[0]], daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}", seen


def links():
    """In the middle of a change of the secret."""
    address, seen = relay(lambda: first.peer_port)
    first = Node(f"--advertise {address} --peer-secret-file " + write("one", "".join(SECRETS)))
    second = Node(f"--peer {address} --peer-secret-file " + write("two", "".join(reversed(SECRETS))), 2)
    until(lambda: second.call("SET k", "in the clear" * 1000) == b"OK")
    until(lambda: first.call("EXISTS k") == 1)
    assert len(seen) > 1000 and b"in the clear" not in seen
    Node(f"--peer {address} --peer-plaintext --peer-secret-file one", 3).logs("does not encrypt")


def middleman():
    address, _ = relay(lambda: first.peer_port, opens_tls=True)
    first = Node(f"--advertise {address} --peer-secret-file " + write("one", SECRETS[0]))
    for node in Node(f"--peer {address} --peer-secret-file one", 2), first:
        node.logs("no proxy terminates")


def revocation():
    """On a node that joins late, was cut off, and was killed."""
    first = Node("--peer-secret-file " + write("one", SECRETS[0]))
    for number in range(60):
        first.call(f"ACL SETUSER u{number} on >pass ~* +@all")
    second = Node(f"--peer 127.0.0.1:{first.peer_port} --peer-secret-file one --fsync always", 2)
    deleted, remade, kept = (second.user(f"u{number}") for number in range(3))
    first.call("A2.LINK 2 BLOCK")
    for line in "ACL DELUSER u0 u1", "ACL SETUSER u1 on >other +@all", "FLUSHALL", "A2.LINK 2 UP":
        first.call(line)
    assert deleted.read() == remade.read() == "closed" and kept("ECHO in") == b"in"
    users = first.call("ACL LIST")
    until(lambda: second.call("ACL LIST") == users)
    until(lambda: second.call("SET synced 1") == b"OK")
    for node in first, second:
        node.process.kill()
        node.process.wait()
    second.start()
    assert second.call("ACL LIST") == users and len(users) == 60


def connected_clients():
    node = Node()
    node.call("ACL SETUSER u on >pass ~* &* +@all")
    plain, queued, blocked, subscriber, pardoned, monitor, cache = (node.user("u") for _ in range(7))
    assert plain("GET b") is None and queued("MULTI") and queued("SET b 1") == b"QUEUED"
    subscriber("SUBSCRIBE b")
    plain(f"CLIENT TRACKING ON BCAST REDIRECT {cache('CLIENT ID')}")
    cache("SUBSCRIBE __redis__:invalidate")
    pardoned("SUBSCRIBE a")
    blocked.send("BLPOP b 0")
    until(lambda: b"blocked_clients:1" in node.call("INFO clients"))
    monitor("MONITOR")
    node.call("ACL SETUSER u resetkeys ~a* resetchannels &a &__redis__:* -monitor")
    for reply in plain("GET b"), queued("EXEC")[0], blocked.read(), plain("EVAL return(redis.call('get','b')) 0"):
        assert "o permission" in str(reply), reply
    assert plain("EVAL return{redis.acl_check_cmd('get','a'),redis.acl_check_cmd('get','b')} 0") == [1, None]
    for line in "PUBLISH b m", "PUBLISH a m", "MSET b 1 a 1":
        node.call(line)
    assert subscriber.read() == monitor.read() == "closed" and pardoned.read()[2] == b"m" and cache.read()[2] == [b"a"]
    node.call("CONFIG SET busy-reply-threshold 1")
    queued.send("EVAL", "while true do end", 1, "a{a2}")
    until(lambda: "BUSY" in str(node.call("PING")))
    assert node.call("ACL DELUSER u") == 1


def user_file():
    assert "tier-dir: cannot write to" in a2("serve --check-config --tier-dir missing/tier").stderr
    assert a2("serve --check-config --data-dir new --tier-dir new/tier").returncode == 0
    assert "users:2" in a2("serve --check-config --aclfile " + write("users", "user a\nuser b +nothing")).stderr
    node = Node("--aclfile " + write("users", "# Ours.\nuser a on >pass +ping (+get %R~x*)\nuser b on >pass"))
    kept, gone, users = node.user("a"), node.user("b"), node.call("ACL LIST")
    assert node.call("ACL SAVE") == node.call("ACL LOAD") == b"OK" and node.call("ACL LIST") == users
    write("users", "user a\nuser a")
    assert "Duplicate" in node.call("ACL LOAD") and kept("GET x") is None
    write("users", "user a on +ping")
    assert node.call("ACL LOAD") == b"OK" and gone.read() == "closed" and "permissions" in kept("GET x")
    node.call("CONFIG SET requirepass pass")
    assert "required" in Client(node.port)("PING") and node.user("default")


def secrets_stay_hidden():
    node = Node("--slowlog-log-slower-than 0")
    monitor = Client(node.port)
    monitor("MONITOR")
    for name in "masterauth", "PrimaryAuth", "sentinel-password", "tls-client-key-file-pass":
        node.call(f"CONFIG SET {name} hidden")
    for line in "ACL SETUSER u >hidden", "CONFIG SET requirepass hidden", "AUTH hidden", "HELLO 2 AUTH default hidden", "ECHO end":
        node.call(line)
    while b"end" not in (line := monitor.read()):
        assert b"hidden" not in line, line
    assert "hidden" not in str(node.call("SLOWLOG GET 99")) + open("log1").read()


def rewritten_passwords():
    mode = lambda name: os.stat(name).st_mode & 0o777
    for number, name in enumerate(["a2.toml", "redis.conf"], 1):
        node = Node(f"--config {write(name, '')} --password-file {write('password', 'old')}", number)
        for line in "AUTH old", "CONFIG SET requirepass hidden", "CONFIG REWRITE":
            assert node.call(line) == b"OK"
        assert "hidden" not in open(name).read() and mode(name) == 0o644
        assert open("password").read() == "hidden\n" and mode("password") == 0o600
        write(name + ".new", "left by a crash")
        for line in "CONFIG SET primaryauth other", "CONFIG REWRITE":
            assert node.call(line) == b"OK"
        assert "other" in open(name).read() and mode(name) == 0o600
        for password in "two\nlines", "":
            assert node.call("CONFIG SET requirepass", password) == b"OK"
            assert "cannot hold" in node.call("CONFIG REWRITE")
        assert open("password").read() == "hidden\n"


def keys_outside():
    """Two nodes differ only in keys that the user may not touch. Its replies must not tell them apart, and the keys stay."""
    seed = seeds(1, first=1).start
    print("seed", seed)
    chance, nodes = random.Random(seed), [Node(number=number) for number in (1, 2)]
    makers = ["SET %s 1", "RPUSH %s 1 2", "SADD %s 1", "HSET %s 1 1", "GEOADD %s 1 1 1", "XADD %s 1 1 1", "PFADD %s 1"]
    for node in nodes:
        node.call("ACL SETUSER u on >pass ~a* +@all")
    for number, maker in enumerate(makers):
        nodes[0].call(maker % f"b{number}")
    clients, digests = [node.user("u") for node in nodes], lambda: [node.call("DEBUG DIGEST") for node in nodes]
    before, pairs = digests(), lambda flat: dict(zip(flat[::2], flat[1::2]))

    def words(argument):
        argument = pairs(argument)
        flags, parts, name = argument.get(b"flags", []), argument.get(b"arguments", []), argument[b"name"]
        if b"optional" in flags and chance.random() < 0.6:
            return []
        made = [argument[b"token"]] if b"token" in argument else []
        if parts:
            return made + sum(map(words, [chance.choice(parts)] if argument[b"type"] == b"oneof" else parts), [])
        if argument[b"type"] == b"pure-token":
            return made
        if name != b"numkeys" and any(part in name for part in (b"key", b"dest", b"source", b"src", b"dst")):
            return made + [chance.choice("aab") + str(chance.randrange(7)) for _ in range(1 + (b"multiple" in flags) * chance.randrange(2))]
        return made + [chance.choice(["b*", "store"] if b"pattern" in name else "1112")]

    rows = [row for top in nodes[0].call("COMMAND") for row in [top] + top[9] if row[8] and b"no_multi" not in row[2]]
    refused = 0
    for row in rows:
        name, syntax = row[0].decode().split("|"), pairs(nodes[0].call("COMMAND DOCS", row[0])[1])[b"arguments"]
        for node in nodes:
            for number, maker in enumerate(makers):
                node.call(f"DEL a{number}"), node.call(maker % f"a{number}")
        for turn in range(12):
            call = name + sum(map(words, syntax), [])
            way = 1 if b"blocking" in row[2] else turn % 3
            ways = [[call], [["MULTI"], call, ["EXEC"]], [["EVAL", "return redis.pcall(unpack(ARGV))", 0] + call]]
            replies = [str([client(*step) for step in ways[way]]) for client in clients]
            refused += "permissions" in replies[0]
            if any(str(word).startswith(("b*", *(f"b{number}" for number in range(7)))) for word in call):
                assert replies[0] == replies[1], (call, replies)
    for node in nodes:
        for database in 2, 1, 0:
            node.call(f"SELECT {database}"), node.call("DEL", *(f"a{number}" for number in range(7)))
    assert digests() == before and len(rows) < refused < 9 * len(rows), refused


def rights_as_in_redis():
    """A rule written for Redis allows the same here: categories, and what is done with each key."""
    node = Node()
    oracle = Client(start_redis())

    def rights(call):
        flags = lambda spec: set(spec[spec.index(b"flags") + 1])
        uses = lambda specs: [(b"access" in each, bool(each & {b"insert", b"update", b"delete"})) for each in map(flags, specs) if b"not_key" not in each]
        return {row[0]: (set(row[6]), uses(row[8])) for top in call("COMMAND") for row in [top] + top[9]}

    ours, theirs = rights(node.call), rights(oracle)
    # Redis 8 counts these among @blocking.
    del ours[b"wait"], ours[b"waitaof"]
    differences = [f"{name} {ours[name]} {theirs[name]}" for name in ours if theirs.get(name, ours[name]) != ours[name]]
    assert not differences, "\n".join(differences)


run(globals())
