"""The steps of GRPCServerTests that use generated clients: calls.py BINARY NAME."""
import contextlib, glob, json, os, signal, subprocess, sys, time
import grpc
from google.protobuf import descriptor_pb2
from grpc_tools import protoc
from nodes import Node, a2, free_port, pause, run, stall_disk, until, write

EARLIER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "earlier")
Code = grpc.StatusCode


def generate():
    """Clients from the earlier systems' definitions, and one from a2's own for Execute."""
    global a2_pb, a2_rpc, atlas_pb, atlas_rpc, counter_pb, counter_rpc, kv_pb, kv_rpc
    assert a2("generate proto --output own").returncode == 0
    for folder, files in (EARLIER, glob.glob(EARLIER + "/*.proto")), ("own", ["own/a2.proto"]):
        assert protoc.main(["protoc", "-I" + folder, "--python_out=.", "--grpc_python_out=.", *files]) == 0
    sys.path.insert(0, os.getcwd())
    import a2_pb2 as a2_pb, a2_pb2_grpc as a2_rpc
    import atlas_pb2 as atlas_pb, atlas_pb2_grpc as atlas_rpc
    import counter_pb2 as counter_pb, counter_pb2_grpc as counter_rpc
    import kv_pb2 as kv_pb, kv_pb2_grpc as kv_rpc


class Served(Node):
    def __init__(self, flags="", tls=False, number=1):
        if "a2_pb" not in globals():
            generate()
        self.grpc_port = free_port()
        super().__init__(f"--grpc 127.0.0.1:{self.grpc_port} --grpc-tls {'yes' if tls else 'no'} {flags}", number)
        self.dial(grpc.ssl_channel_credentials(open("certificates/ca.crt", "rb").read()) if tls else None)

    def dial(self, credentials):
        address, options = f"localhost:{self.grpc_port}", [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.channel = grpc.secure_channel(address, credentials, options) if credentials else grpc.insecure_channel(address, options)
        self.counter, self.kv = counter_rpc.CounterServiceStub(self.channel), kv_rpc.KeyValueStub(self.channel)
        self.atlas, self.redis = atlas_rpc.AtlasDBStub(self.channel), a2_rpc.RedisStub(self.channel)

    def execute(self, line, *more, token=None):
        return self.start_call(line, *more, token=token).result(40)

    def start_call(self, line, *more, token=None):
        request = a2_pb.ExecuteRequest(arguments=[*line.encode().split(), *more])
        return self.redis.Execute.future(request, metadata=[("authorization", "Bearer " + token)] if token else [])


def status(call, *arguments, **options):
    try:
        call(*arguments, **options)
        return Code.OK
    except grpc.RpcError as error:
        return error.code()


def check_counters(node):
    counter, pb = node.counter, counter_pb
    assert [counter.IncrBy(pb.Increment(key="n", amount=amount)).value for amount in (5, 0, 1 << 40)] == [5, 5, 5 + (1 << 40)]
    assert node.call("DECRBY below 3") == -3 and node.call("SET text abc") and node.call("HSET hash f v") == 1
    assert counter.Get(pb.Key(key="missing")).value == 0 and counter.Get(pb.Key(key="below")).value == -3
    assert list(counter.MGet(pb.Keys(keys=["below", "missing"] * 100)).values) == [-3, 0] * 100
    assert list(counter.MGet(pb.Keys()).values) == []
    assert status(counter.Get, pb.Key()) == Code.INVALID_ARGUMENT
    for key in "text", "hash":
        assert status(counter.Get, pb.Key(key=key)) == Code.FAILED_PRECONDITION
        assert status(counter.IncrBy, pb.Increment(key=key, amount=1)) == Code.FAILED_PRECONDITION
    for amount in (1 << 63) - 1, 1 << 63:
        assert status(counter.IncrBy, pb.Increment(key="n", amount=amount)) == Code.OUT_OF_RANGE
    assert node.call("GET n") == b"%d" % (5 + (1 << 40))


def check_strings(node):
    before = int(time.time())
    for value in "grüße", "x" * 3_000_000, "":
        written = node.kv.Put(kv_pb.Write(key="s", value=value, modified_at=1))
        found = node.kv.Get(kv_pb.Key(key="s"))
        assert (written.ok, written.message, found.value, found.found, found.own_id) == (True, "stored", value, True, "node-1")
        assert before <= found.modified_at <= time.time() + 1
    assert not node.kv.Get(kv_pb.Key(key="missing")).found
    node.call("SET binary", b"\xff")
    assert status(node.kv.Get, kv_pb.Key(key="binary")) == Code.FAILED_PRECONDITION
    assert status(node.kv.Put, kv_pb.Write(key="s", value="x" * (4 << 20))) == Code.RESOURCE_EXHAUSTED
    assert status(node.kv.Replicate, kv_pb.Write(key="s")) == Code.UNIMPLEMENTED


def check_commands(node):
    assert node.execute("SET b", b"\0\xff").status == "OK" and node.execute("GET b").bulk == b"\0\xff"
    assert node.execute("GET missing").nil and node.execute("EXISTS missing").WhichOneof("reply") == "integer"
    nested = node.execute("EVAL", b"return {1, {'a', {}}, redis.error_reply('MINE no')}", b"0").array.elements
    assert (nested[0].integer, nested[1].array.elements[0].bulk, nested[2].error) == (1, b"a", "MINE no")
    assert len(node.execute("CLUSTER SLOTS").array.elements) == 1 and b"redis_version" in node.execute("INFO").bulk
    for line in "", "MULTI", "SELECT 1", "BLPOP q 0", "SUBSCRIBE c", "AUTH x", "NOSUCH", "GET":
        assert status(node.execute, line) == Code.INVALID_ARGUMENT, line
    health = node.channel.unary_unary("/grpc.health.v1.Health/Check")
    assert health(b"") == health(b"\x0a\x0bkv.KeyValue") == b"\x08\x01" and status(health, b"\x0a\x01x") == Code.NOT_FOUND
    assert next(node.channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")) == b"\x08\x01"


def check_atlas(node, other):
    """Writes through one node and reads through the other, in the keyspace of the prefix a."""
    pb, atlas = atlas_pb, node.atlas
    until(lambda: status(atlas.Put, pb.Write(key="a", value=b"0")) == Code.OK)
    first = atlas.Put(pb.Write(key="a", value=b"\xff1"))
    until(lambda: status(other.atlas.Get, pb.Read(key="a", consistent_read=True)) == Code.OK)
    found = other.atlas.Get(pb.Read(key="a", consistent_read=True))
    assert first.success and (found.value, found.found, found.version) == (b"\xff1", True, first.version)
    until(lambda: other.atlas.Get(pb.Read(key="a")).version == first.version)
    second = atlas.Put(pb.Write(key="a", value=b"2", expected_version=first.version))
    stale = atlas.Put(pb.Write(key="a", value=b"3", expected_version=first.version))
    assert second.success and second.version > first.version and not stale.success and "mismatch" in stale.error
    assert not atlas.Delete(pb.Removal(key="a", expected_version=first.version)).success
    assert atlas.Delete(pb.Removal(key="a", expected_version=second.version)).success and atlas.Delete(pb.Removal(key="a")).success
    assert not atlas.Get(pb.Read(key="a", consistent_read=True)).found

    keys = [f"a{number:03}" for number in range(250)]
    results = atlas.Batch(pb.Steps(operations=[pb.Step(type=pb.PUT, key=key, value=key.encode()) for key in keys])).results
    assert len(results) == 250 and all(result.success and result.version for result in results)
    assert node.execute("HSET a100+ f v").integer == 1
    scan = lambda **range: [entry.key for entry in other.atlas.Scan(pb.Range(start_key="a", **range))]
    assert scan() == keys[:100] and scan(limit=999) == keys
    descend = lambda **range: [entry.key for entry in other.atlas.Scan(pb.Range(reverse=True, **range))]
    assert descend(start_key="a004", end_key="a002") == ["a004", "a003", "a002"]
    assert descend(start_key="a002", end_key="a004") == []
    assert descend(end_key="a", limit=999) == descend(start_key="az", limit=999) == keys[::-1]
    assert descend(start_key="a205", limit=150) == keys[205::-1][:150]
    steps = [pb.Step(type=pb.DELETE, key="a000"), pb.Step(key="a001"), pb.Step(type=pb.PUT, key="a002", expected_version=1)]
    assert [result.success for result in atlas.Batch(pb.Steps(operations=steps)).results] == [False] * 3 and scan(limit=1) == ["a000"]
    results = atlas.Batch(pb.Steps(operations=steps[:2])).results
    assert results[0].success and results[1].value == b"a001" and results[1].version and scan(limit=1) == ["a001"]

    node.call("SET crdt 1")
    mixed = [pb.Step(type=pb.DELETE, key="crdt"), pb.Step(type=pb.DELETE, key="a001")]
    for call, request in [
        (atlas.Get, pb.Read(key="crdt")), (atlas.Put, pb.Write(key="crdt")), (atlas.Delete, pb.Removal(key="crdt")),
        (atlas.Batch, pb.Steps(operations=mixed)), (atlas.Batch, pb.Steps(operations=mixed[:1])),
        (lambda range: list(atlas.Scan(range)), pb.Range(start_key="crdt")),
    ]:
        assert status(call, request) == Code.FAILED_PRECONDITION, request
    assert node.call("GET crdt") == b"1" and scan(limit=1) == ["a001"]


def methods(tls=False):
    node = Served("--strong 0:a", tls)
    check_atlas(node, node)
    check_counters(node)
    check_strings(node)
    check_commands(node)
    port = node.tls_port if tls else node.port
    encryption = "--tls --cacert certificates/ca.crt" if tls else ""
    bench = a2(f"bench -p {port} {encryption} --grpc {node.grpc_port} -c 2 -P 16 -n 320 -q INCR benched")
    assert bench.returncode == 0 and node.call("GET benched") == b"320", bench


def methods_with_tls():
    methods(tls=True)
    assert "TLS handshake failed" not in open("log1").read()


def three_voters():
    """Without a quorum, strong calls wait, while other calls on their connection are answered."""
    first = Served("--strong-timeout 600000")
    others = [Served(f"--peer 127.0.0.1:{first.peer_port}", number=number) for number in (2, 3)]
    until(lambda: first.call("A2.KEYSPACE CREATE atlas PREFIX a VOTERS 1 2 3") == b"OK")
    check_atlas(first, others[0])
    until(lambda: first.atlas.Get(atlas_pb.Read(key="a001")).found)
    for other in others:
        pause(other.process)
    writes = [first.atlas.Put.future(atlas_pb.Write(key=f"a{number}")) for number in range(8)]
    read = first.atlas.Get.future(atlas_pb.Read(key="a001", consistent_read=True))
    until(lambda: first.call("CLIENT LIST").count(b"cmd=a2.set") == 8)
    assert first.counter.IncrBy(counter_pb.Increment(key="n", amount=1)).value == 1
    assert first.atlas.Get(atlas_pb.Read(key="a001"), timeout=40).found
    assert status(first.atlas.Put, atlas_pb.Write(key="a"), timeout=0.1) == Code.DEADLINE_EXCEEDED
    assert not any(call.done() for call in [read, *writes])
    assert first.call("CONFIG SET strong-timeout 50") == b"OK"
    assert status(first.atlas.Get, atlas_pb.Read(key="a001", consistent_read=True)) == Code.UNAVAILABLE
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    assert len({write.result(40).version for write in writes}) == 8 and read.result(40).found


def reflection():
    """The descriptors equal what protoc makes of the printed definitions."""
    node = Served()
    ask = lambda field, name: bytes([field << 3 | 2, len(name)]) + name.encode()
    for version in "v1", "v1alpha":
        reflect = node.channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
        names = ["counter.v1.CounterService", "kv.KeyValue.Put", "atlas.Operation", "a2.v1.Redis"]
        listed, missing, *files = reflect(iter([ask(7, ""), ask(4, "nosuch"), *(ask(4, name) for name in names)]))
        assert b"atlas.AtlasDB" in listed and b"not found" in missing
        for name, response in zip(["counter", "kv", "atlas", "a2"], files, strict=True):
            assert protoc.main(["protoc", "-Iown", "-oset", f"own/{name}.proto"]) == 0
            file = descriptor_pb2.FileDescriptorSet.FromString(open("set", "rb").read()).file[0]
            for field in (field for message in file.message_type for field in message.field):
                field.ClearField("json_name")
            assert response.endswith(file.SerializeToString()), name


def users():
    node = Served("--requirepass secret")
    node.call("AUTH secret")
    for name in "ann", "bob":
        assert node.call(f"ACL SETUSER {name} on >pass ~{name}* +@all") == b"OK"
    large = node.execute("SET annlarge", b"x" * 3_000_000, token="ann:pass")
    tokens = ["ann:pass", "bob:pass", None, "ann:wrong", "secret"] * 20
    calls = [node.start_call("INCR ann", token=token) for token in tokens]
    assert [call.code() for call in calls] == [Code.OK, Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.UNAUTHENTICATED, Code.OK] * 20
    assert large.status == "OK" and node.call("GET ann") == b"40" and b"connected_clients:2\r" in node.call("INFO clients")
    assert node.channel.unary_unary("/grpc.health.v1.Health/Check")(b"") == b"\x08\x01"
    for edit in "SETUSER ann off", "DELUSER ann":
        node.call("ACL SETUSER ann on")
        assert status(node.execute, "GET ann", token="ann:pass") == Code.OK
        node.call("ACL " + edit)
        assert status(node.execute, "GET ann", token="ann:pass") == Code.UNAUTHENTICATED
        assert node.execute("ACL WHOAMI", token="bob:pass").bulk == b"bob"
    assert node.call("CONFIG SET requirepass other") == b"OK" and status(node.execute, "PING", token="secret") == Code.UNAUTHENTICATED


def certificates():
    assert a2("certificates client ann").returncode == 0
    flags = "--requirepass secret --tls-ca-cert-file certificates/ca.crt --tls-auth-clients optional --tls-auth-clients-user cn"
    node = Served(flags, tls=True)
    assert node.execute("ACL SETUSER ann on +@all", token="secret").status == "OK" and status(node.execute, "PING") == Code.UNAUTHENTICATED
    node.dial(grpc.ssl_channel_credentials(*(open(f"certificates/{name}", "rb").read() for name in ("ca.crt", "client.ann.key", "client.ann.crt"))))
    assert [node.execute("ACL WHOAMI", token=token).bulk for token in (None, "secret", None)] == [b"ann", b"default", b"ann"]


def slow_calls():
    node = Served("--fsync always")
    blocked = lambda count: until(lambda: b"blocked_clients:%d\r" % count in node.call("INFO clients"))
    node.call("CLIENT PAUSE 600000 WRITE")
    writes = [node.start_call("INCR n") for _ in range(10)]
    blocked(10)
    assert node.execute("GET n").nil and not any(write.done() for write in writes)
    for call in writes[:3]:
        call.cancel()
    blocked(7)
    node.call("CLIENT UNPAUSE")
    assert sorted(write.result(40).integer for write in writes[3:]) == list(range(1, 8))
    script = node.start_call("EVAL", b"while true do end", b"1", b"held")
    assert node.execute("INCR n").integer == 8 and not script.done()
    until(lambda: node.call("SCRIPT KILL") == b"OK")
    assert script.code() != Code.OK
    node.call("CLIENT PAUSE 600000 WRITE")
    last = node.start_call("INCR n")
    blocked(1)
    node.process.terminate()
    assert node.process.wait(40) == 0 and last.code() == Code.UNAVAILABLE


def durable_responses():
    """With fsync always, a response waits for the disk, whether its command ran at once or after a wait."""
    stall_disk("STILL_SYNC_WHILE")
    node = Served("--fsync always")
    log = lambda: b"".join(open(path, "rb").read(1 << 16) for path in glob.glob("data1/log/*"))
    for key in "prompt", "delayed":
        if key == "delayed":
            node.call("CLIENT PAUSE 600000 WRITE")
        else:
            write("still", "")
        call = node.start_call(f"SET {key} v")
        if key == "delayed":
            until(lambda: b"blocked_clients:1\r" in node.call("INFO clients"))
            write("still", "")
            node.call.send("CLIENT UNPAUSE")
        # The log may be stuck in an earlier sync, and then does not write the key.
        end = time.monotonic() + 3
        until(lambda: key.encode() in log() or time.monotonic() > end)
        with contextlib.suppress(grpc.FutureTimeoutError):
            assert not call.result(0.2), "answered before the sync"
        os.remove("still")
        assert call.result(40).status == "OK"


def grpcurl():
    """Not in Debian, so only .ci/nightly runs this."""
    for number, tls in (1, False), (2, True):
        node = Served("", tls, number)

        def ask(*words, data=None):
            flags = (["-cacert", "certificates/ca.crt"] if tls else ["-plaintext"]) + (["-d", json.dumps(data)] if data else [])
            return subprocess.run(["grpcurl", *flags, f"localhost:{node.grpc_port}", *words], capture_output=True, text=True, check=True).stdout

        assert len(ask("list").split()) == 7 and "stream .atlas.ScanResponse" in ask("describe")
        assert json.loads(ask("counter.v1.CounterService/IncrBy", data={"key": "n", "amount": 2})) == {"value": "2"}
        assert json.loads(ask("kv.KeyValue/Get", data={"key": "n"}))["value"] == "2"
        assert json.loads(ask("a2.v1.Redis/Execute", data={"arguments": ["UElORw=="]})) == {"status": "PONG"}
        assert json.loads(ask("grpc.health.v1.Health/Check")) == {"status": "SERVING"}


run(globals())
