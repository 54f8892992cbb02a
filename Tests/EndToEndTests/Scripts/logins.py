"""The steps of LoginPoolTests: logins.py BINARY NAME."""
import contextlib, os, select, signal, socket, ssl
import frames
from nodes import BINARY, Client, Node, cleanup, free_port, pause, run, trusting, until, write

UNFINISHED_REQUEST = b"*10\r\n" + (b"$16000\r\n" + b"x" * 16000 + b"\r\n") * 9
CLIENT_PORTS = "plain", "tls", "unix", "sentinel", "http", "grpc"


def serve(flags="", **options):
    ports = {"http": free_port(), "sentinel": free_port()}
    node = frames.serve(f"""--requirepass pass --login-timeout 3600 --unixsocket socket --http-tls no --http 127.0.0.1:{ports["http"]}
        --sentinel-port {ports["sentinel"]} --sentinel-password pass --peer-secret-file {write("secret", os.urandom(32).hex())} {flags}""", **options)
    node.ports = dict(ports, plain=node.port, tls=node.tls_port, handshake=node.tls_port, peer=node.peer_port)
    assert node.call("AUTH pass") == b"OK"
    return node


def connect(node, kind):
    if kind == "grpc":
        return frames.Wire(node).socket
    wire = socket.socket(socket.AF_UNIX if kind == "unix" else socket.AF_INET)
    wire.settimeout(40)
    wire.connect("socket" if kind == "unix" else ("127.0.0.1", node.ports[kind]))
    return cleanup.enter_context(trusting().wrap_socket(wire, server_hostname="localhost") if kind == "tls" else wire)


def await_close(wire):
    with contextlib.suppress(ConnectionError):
        while wire.recv(1 << 16):
            pass


def fill_buffers(node, kind):
    if kind != "grpc":
        return connect(node, kind).sendall(UNFINISHED_REQUEST)
    wire = frames.Wire(node, window=0)
    for _ in range(25):
        head = wire.head("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
        wire.socket.sendall(head + frames.frame(frames.DATA, 0, wire.stream, frames.message(b"x" * 4000)[:-1]))


def memory():
    node = serve("--maxmemory 4mb --maxmemory-clients 2mb")
    slow_client = connect(node, "plain")
    for kind in "plain", "tls", "unix", "sentinel", "grpc":
        for _ in range(80):
            with contextlib.suppress(ConnectionError):
                fill_buffers(node, kind)
            assert node.call("SET key 1") == b"OK", kind
        until(lambda: len(node.call("CLIENT LIST").splitlines()) < 75)
    assert b"evicted_clients:0\r" in node.call("INFO stats")
    slow_client.sendall(b"AUTH pass\r\n")
    assert slow_client.recv(99) == b"+OK\r\n"


def slots():
    node = serve("--maxclients 40")
    other_host = socket.create_connection(("127.0.0.1", node.port), 40, source_address=("127.0.0.2", 0))
    for kind in *CLIENT_PORTS, "handshake":
        for _ in range(45):
            connect(node, kind)
            until(lambda: len(node.call("CLIENT LIST").splitlines()) < 30)
        client = Client(node.port)
        assert client("AUTH pass") == client("QUIT") == b"OK", kind
    other_host.sendall(b"AUTH pass\r\n")
    assert other_host.recv(99) == b"+OK\r\n"


def deadline():
    node = serve()
    members = {kind: connect(node, kind) for kind in CLIENT_PORTS if kind != "grpc"}
    calls = frames.Wire(node)

    def log_in():
        for kind, wire in members.items():
            wire.sendall(b"GET /ping HTTP/1.1\r\nHost: a2\r\nAuthorization: Bearer pass\r\n\r\n" if kind == "http" else b"AUTH pass\r\n")
            assert b"OK" in wire.recv(4096), kind
        assert calls.status(frames.command("PING"), authorization="Bearer pass") == 0

    log_in()
    strangers = {kind: connect(node, kind) for kind in (*CLIENT_PORTS, "handshake", "peer")}
    strangers["http"].sendall(b"GET /ping HTTP/1.1\r\nHost: a2\r\n\r\n")
    assert node.call("CONFIG SET login-timeout 1") == b"OK"
    talker = connect(node, "plain")
    with contextlib.suppress(ConnectionError):
        until(lambda: talker.send(b"PING\r\n") and talker.recv(99) == b"")
    assert node.call("PING") == b"PONG"
    await_close(strangers.pop("sentinel"))
    assert node.call("CONFIG SET sentinel-password", "") == b"OK"
    public = Client(node.ports["sentinel"])
    assert public("PING") == b"PONG"
    for wire in connect(node, "plain"), *strangers.values():
        await_close(wire)
    assert public("PING") == b"PONG"
    log_in()


def count_answered(wires):
    poller = select.poll()
    for wire in wires:
        poller.register(wire, select.POLLIN)
    return len(poller.poll(0))


def flood(node, kind, request, send):
    """The node finds the requests of 200 strangers at once, and after them one from `send`, which returns a function
    that awaits its reply. Returns how many strangers have an answer by then."""
    wires = [connect(node, kind) for _ in range(200)]
    # The node accepts in order, so it has all of them once it has refused a later one.
    last = connect(node, kind)
    last.sendall(b"nonsense, and more than the head of a message\r\n\r\n")
    await_close(last)
    pause(node.process)
    for wire in wires:
        wire.sendall(request)
    receive = send()
    node.process.send_signal(signal.SIGCONT)
    receive()
    count = count_answered(wires)
    until(lambda: count_answered(wires) == len(wires))
    for wire in wires:
        wire.close()
    return count


def share():
    node = serve("--threads 1")
    Node(f"--ephemeral --peer 127.0.0.1:{node.peer_port} --peer-secret-file secret", number=2)
    until(lambda: node.call("SET key 1") == b"OK" and node.call("WAIT 1 1000") == 1)
    sent = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        trusting().wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost").do_handshake()
    hello = sent.read()
    metrics = b"HEAD /metrics HTTP/1.1\r\nHost: a2\r\n\r\n"

    def read():
        node.call.send("GET key")
        return lambda: [node.call.read()] + [node.call("GET key") for _ in range(10)]

    def probe():
        wire = cleanup.enter_context(connect(node, "http"))
        wire.sendall(b"GET /health HTTP/1.1\r\nHost: a2\r\n\r\n")
        return lambda: wire.recv(4096)

    def replicate():
        node.call.send("SET key 1")
        node.call.send("WAIT 1 0")
        return lambda: (node.call.read(), node.call.read())

    for kind, request, send in ("http", metrics, read), ("http", metrics, probe), ("handshake", hello, read), ("peer", hello, replicate):
        # A busy machine may delay this script instead, so one attempt of several has to succeed.
        assert any(flood(node, kind, request, send) < 100 for _ in range(5)), f"{send.__name__} waits for the strangers on the {kind} port"


def open_files():
    """A leak on every port, beside more keyspaces than the share of the node holds."""
    bounds = "setpriv --bounding-set=-sys_resource" if os.geteuid() == 0 else ""
    limited = ["sh", "-c", f'ulimit -n 400; exec {bounds} "$0" "$@"', BINARY]
    node = serve("--log-segment-bytes 1mb", command=limited)
    for number in range(30):
        assert node.call(f"A2.KEYSPACE CREATE s{number} PREFIX s{number}:") == node.call(f"SET s{number}:key 1") == b"OK"
    leaked = [connect(node, kind) for kind in ("sentinel", "http", "peer") for _ in range(60)]
    for _ in range(400):
        leaked.append(Client(node.port))
        if leaked[-1]("AUTH pass") != b"OK":
            break
    else:
        raise AssertionError("no client was refused")
    assert len(os.listdir(f"/proc/{node.process.pid}/fd")) < 380
    for number in range(80):
        assert node.call(f"SET key{number}", b"x" * 50000) == node.call(f"SET s0:{number}", b"x" * 5000) == b"OK"
    assert node.call("SAVE") == b"OK"
    assert "connections-refused" in repr(node.call("A2.HEALTH"))


run(globals())
