"""The steps of GRPCServerTests that write HTTP/2 frames by hand: frames.py BINARY NAME."""
import contextlib, random, socket, struct
import hpack
from nodes import Node, cleanup, free_port, run, seeds, until

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW, CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
EXECUTE = "/a2.v1.Redis/Execute"


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def message(body):
    return struct.pack(">BI", 0, len(body)) + body


def command(line):
    return message(b"".join(bytes([10, len(word)]) + word for word in line.encode().split()))


def serve(flags="", **options):
    port = free_port()
    node = Node(f"--grpc 127.0.0.1:{port} --grpc-tls no {flags}", **options)
    node.grpc_port = port
    return node


class Wire:
    def __init__(self, node, window=1 << 30):
        self.socket = cleanup.enter_context(socket.create_connection(("127.0.0.1", node.grpc_port), 40))
        self.input, self.decoder, self.stream = self.socket.makefile("rb"), hpack.Decoder(), -1
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, window)) + frame(WINDOW, 0, 0, struct.pack(">I", 1 << 30)))

    def head(self, path=EXECUTE, flags=4, **more):
        self.stream += 2
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "a2", "content-type": "application/grpc"}
        block = hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(*field) for field in {**fields, **more}.items()], huffman=False)
        pieces = [block[at : at + 16384] for at in range(0, len(block), 16384)]
        return b"".join(frame(CONTINUATION if at else HEADERS, flags if at == len(pieces) - 1 else 0, self.stream, piece) for at, piece in enumerate(pieces))

    def request(self, data, **more):
        return self.head(**more) + frame(DATA, 1, self.stream, data)

    def read(self):
        """The next frame; None at the end."""
        with contextlib.suppress(ConnectionError):
            if len(head := self.input.read(9)) == 9:
                payload = self.input.read(int.from_bytes(head[:3], "big"))
                return head[3], int.from_bytes(head[5:], "big"), dict(self.decoder.decode(payload)) if head[3] == HEADERS else payload

    def trailers(self):
        while True:
            kind, _, payload = self.read()
            if kind == HEADERS and "grpc-status" in payload:
                return payload

    def status(self, data, **more):
        self.socket.sendall(self.request(data, **more))
        return int(self.trailers()["grpc-status"])

    def is_closed_after(self, data):
        with contextlib.suppress(ConnectionError):
            self.socket.sendall(data)
        while self.read():
            pass
        return True


def held_bytes(node):
    lines = node.call("CLIENT LIST").decode().splitlines()
    return sum(int(line.split("tot-mem=")[1].split()[0]) for line in lines if f":{node.grpc_port} " in line)


def malformed():
    node = serve()
    wire, ping = Wire(node), command("PING")
    for data, more, expected in [
        (message(b"\x0a\x05a"), {}, 13), (message(b"\x08\x01"), {}, 13), (message(b"\xff" * 11), {}, 13), (ping[:-1], {}, 13),
        (b"", {}, 12), (ping * 2, {}, 12), (b"\1" + ping[1:], {"grpc-encoding": "gzip"}, 12), (b"\2" + ping[1:], {}, 13),
        (b"\0\xff\xff\xff\xff", {}, 8), (ping, {"path": "/a2.v1.Redis/Other"}, 12), (ping, {"grpc-timeout": "1x"}, 13),
        (ping, {"grpc-timeout": "0m"}, 4), (ping, {"grpc-timeout": "99999999H"}, 0), (ping, {"large": "x" * 17000}, 8),
        (ping, {"authorization": "Basic ?"}, 16), (ping, {"content-type": "text/plain"}, 13), (ping, {":method": "PUT"}, 13),
    ]:
        assert wire.status(data, **more) == expected, (data, more)
        assert wire.status(ping) == 0
    node.call("CLIENT PAUSE 600000 WRITE")
    assert wire.status(command("INCR late"), **{"grpc-timeout": "50m"}) == 4
    node.call("CLIENT UNPAUSE")
    assert wire.status(ping) == 0 and node.call("GET late") is None
    for garbage in frame(DATA, 0, 0, b"x"), frame(HEADERS, 4, 1, b"\xff" * 9), frame(SETTINGS, 0, 0, b"x"), b"\xff" * 64:
        assert Wire(node).is_closed_after(garbage)
    plain = socket.create_connection(("127.0.0.1", node.grpc_port), 40)
    plain.sendall(b"GET / HTTP/1.1\r\nHost: a2\r\n\r\n")
    assert b"HTTP" not in plain.makefile("rb").read()
    for seed in seeds(200):
        choose, other = random.Random(seed), Wire(node)
        damaged = bytearray(b"".join(other.request(command("ECHO abc")) for _ in range(3)))
        for _ in range(3):
            damaged[choose.randrange(len(damaged))] = choose.randrange(256)
        other.socket.sendall(damaged)
        other.socket.shutdown(socket.SHUT_WR)
        assert other.is_closed_after(b""), seed
    assert wire.status(ping) == 0
    until(lambda: b"connected_clients:2\r" in node.call("INFO clients") and len(node.call("CLIENT LIST").splitlines()) == 3)


def floods():
    node = serve()
    bystander, wire = Wire(node), Wire(node)
    node.call("CLIENT PAUSE 600000 WRITE")
    resets = (wire.request(command("INCR n")) + frame(RESET, 0, wire.stream, b"\0\0\0\x08") for _ in range(5000))
    assert wire.is_closed_after(b"".join(resets))
    wire = Wire(node)
    assert wire.is_closed_after(wire.head(flags=0) + frame(CONTINUATION, 0, 1) * 1000)
    wire = Wire(node)
    wire.socket.sendall(b"".join(wire.request(command("INCR m")) for _ in range(200)))
    until(lambda: b"blocked_clients:128\r" in node.call("INFO clients"))
    assert bystander.status(command("GET n")) == 0
    wire.socket.shutdown(socket.SHUT_RDWR)
    until(lambda: len(node.call("CLIENT LIST").splitlines()) == 3)
    node.call("CLIENT UNPAUSE")
    assert node.call("MGET n m") == [None, None]


def never_reads():
    node = serve()
    node.call("SET large", b"x" * (1 << 20))
    for window in 0, 1 << 30:
        node.call("CONFIG RESETSTAT")
        wire = Wire(node, window)
        wire.socket.sendall(b"".join(wire.request(command("GET large")) for _ in range(120)))
        until(lambda: held_bytes(node) > 15 << 20)
        assert Wire(node).status(command("PING")) == 0 and held_bytes(node) < 20 << 20
        wire.socket.sendall(frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30)))
        assert [wire.trailers()["grpc-status"] for _ in range(120)] == ["0"] * 120
        until(lambda: held_bytes(node) < 1 << 20)


def unauthenticated():
    node = serve("--requirepass secret --maxclients 3")
    node.call("AUTH secret")
    wire = Wire(node, window=0)
    for path in EXECUTE, "/grpc.health.v1.Health/Check":
        wire.socket.sendall(b"".join(wire.head(path) + frame(DATA, 0, wire.stream, message(b"x" * 4000)[:-1]) for _ in range(60)))
    wire.socket.sendall(frame(PING, 0, 0, b"12345678"))
    while wire.read()[0] != PING:
        pass
    assert held_bytes(node) < 256 << 10
    assert Wire(node).status(command("PING"), authorization="Bearer secret") == 0
    refused = Wire(node)
    assert refused.read()[0] == SETTINGS and b"maxclients" in refused.read()[2]


if __name__ == "__main__":
    run(globals())
