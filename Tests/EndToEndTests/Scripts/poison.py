"""Real crashes: their last words, the end of a loop of them, and its remedy. poison.py BINARY NAME"""
import glob, os, re, signal, struct, threading, time
from nodes import Client, Cluster, Node, POISON, Process, a2, poisoned, run, until


def remedy(node):
    return re.search(r"`a2 serve (--[^`]+)`", node.log.splitlines()[-1])[1].split()


def await_agreement(nodes):
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes))
    until(lambda: len({node.call("A2.DIGEST") for node in nodes}) == 1, pause_seconds=0.2)


def under_load():
    """The author keeps running, and its client counts throughout."""
    author, *receivers = nodes = Cluster(3, "", peers="all", is_plain=True).nodes
    await_agreement(nodes)
    # A stop also saves the position from which the node resumes. Without one it would get a state, and not the frame.
    for node in receivers:
        node.stop()
        node.variables = poisoned()
        node.start()
        await_agreement(nodes)
    counted = []
    done = threading.Event()

    def count(client=Client(author.port)):
        while not done.wait(0.001):
            counted.append(client(f"INCR n:{len(counted) % 100}"))
    counter = threading.Thread(target=count, daemon=True)
    counter.start()
    assert author.call("SET cart old") == b"OK" and author.call("WAIT 2 0") == 2
    began = time.monotonic()
    assert author.call("SET cart", POISON) == b"OK"
    for node in receivers:
        assert node.process.wait(20) in (-signal.SIGILL, -signal.SIGTRAP)
        assert re.search(r"crashed with SIG\w+ in the thread a2-\S+, which was working on the write \S+@1 of node 1 in "
                         r"partition \d+ to the key cart of database 0\n.* at poison.so\+0x\w+ memcpy", node.log), node.log
        Process.start(node)
        assert node.process.wait(30) == 5
        assert "cart" in node.log.splitlines()[-1] and POISON not in node.log + open(node.directory + "/crash").read()
    # The first remedy repairs the key on all nodes, after which the other receiver would not crash again.
    for node in receivers:
        node.flags += remedy(node)
        node.start()
    until(lambda: author.call("GET cart") == b"old")
    done.set()
    counter.join()
    await_agreement(nodes)
    print(f"back after {time.monotonic() - began:.1f} s, with {len(counted)} increments meanwhile")
    assert sum(map(int, receivers[0].call("MGET", *(f"n:{number}" for number in range(100))))) == len(counted)
    until(lambda: "crashed with" in a2(f"status --node 127.0.0.1:{author.port}").stdout, pause_seconds=0.2)
    assert a2(f"report --node 127.0.0.1:{author.port} -o report.tar").returncode == 0
    assert b"\nat poison.so+" in open("report.tar", "rb").read()


def signal_from_outside():
    node = Node(is_plain=True)
    for _ in range(3):
        node.process.send_signal(signal.SIGSEGV)
        assert node.process.wait(20) == -signal.SIGSEGV
        assert f"from process {os.getpid()}" in node.log and "`a2 serve" not in node.log
        node.start()


def crc32c(data, crc=0):
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def spoil_value(path, value):
    """Gives the value a length beyond its frame, which it ends, and mends the checksums of the frame and its batch."""
    data = bytearray(open(path, "rb").read())
    word = lambda offset: struct.unpack_from("<I", data, offset)[0]
    at = data.index(value)
    end = at + len(value)
    frame = next(start for start in range(at, 0, -1) if word(start + 4) == crc32c(data[start + 8:end]))
    data[at - 1] = 0x7F
    struct.pack_into("<I", data, frame + 4, crc32c(data[frame + 8:end]))
    batch = data.rfind(b"aa2B", 0, frame)
    struct.pack_into("<I", data, batch + 40, crc32c(data[batch + 48:batch + 48 + word(batch + 8)]))
    struct.pack_into("<I", data, batch + 44, crc32c(data[batch:batch + 44], word(68)))
    open(path, "r+b").write(data)


def undecodable_in_log():
    node = Node("--fsync always --log-segment-bytes 1mb", is_plain=True)
    assert [node.call(line) for line in ("SET cart old", "SET cart spoiled", "SET later v")] == [b"OK"] * 3
    node.kill()
    spoil_value(*glob.glob(node.directory + "/log/*.a2l"), b"spoiled")
    Process.start(node)
    assert node.process.wait(20) == 5 and "the key cart" in node.log.splitlines()[-1]
    flags = node.flags
    for node.flags in flags + remedy(node), flags:
        node.start()
        assert node.call("MGET cart later") == [b"old", b"v"]
        node.kill()


def undecodable_from_peer():
    """The author's snapshot keeps it from replaying the frame, which it then sends from its log."""
    author, receiver = nodes = Cluster(2, "--fsync always --log-segment-bytes 1mb", peers="all", is_plain=True).nodes
    await_agreement(nodes)
    assert author.call("SET cart old") == b"OK" and author.call("WAIT 1 0") == 1
    receiver.stop()
    assert [author.call(line) for line in ("SET cart spoiled", "SET cart:later v", "SAVE")] == [b"OK"] * 3
    author.stop()
    spoil_value(*glob.glob(author.directory + "/log/*.a2l"), b"spoiled")
    for node in nodes:
        node.start()
    await_agreement(nodes)
    assert receiver.call("MGET cart cart:later") == [b"spoiled", b"v"]
    assert receiver.log.count("cannot be decoded") == 1 and "protocol error" not in receiver.log
    until(lambda: "write-undecodable" in str(receiver.call("A2.HEALTH")))


run(globals())
