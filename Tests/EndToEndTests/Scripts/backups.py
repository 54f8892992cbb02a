"""`a2 backup`, with a directory and with SeaweedFS as the store: backups.py BINARY NAME."""
import glob, gzip, hmac, http.server, json, os, pathlib, re, resource, shutil, signal, subprocess, threading, time, urllib.parse, urllib.request
from fleet import spread_cluster, tool
from machines import machine
from nodes import BINARY, Cluster, Node, Process, a2, free_port, info, pause, run, until, write

FLAGS = "--backup-log-seconds 1 --log-segment-bytes 1mb"
LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"


def moment():
    """A time between the writes before the call and those after it. A write is dated by its log batch at the latest."""
    time.sleep(0.05)
    now = int(time.time() * 1000)
    time.sleep(0.05)
    return now


def listing(store):
    return json.loads(a2(f"backup list {store} --json").stdout or '{"restorable": [], "backups": []}')


def await_backup(store):
    now = moment()
    until(lambda: any(period["until-ms"] > now for period in listing(store)["restorable"]), 120, 0.2)


def schedule(node, flags="--unencrypted"):
    os.mkdir("store")
    tool(f"backup schedule {os.path.abspath('store')} --node :{node.port} {flags}")
    return os.path.abspath("store")


def fill(node):
    until(lambda: node.call("A2.KEYSPACE CREATE bank PREFIX bank:") == b"OK")
    assert node.call("ACL SETUSER shop on >pass ~* +@all (~other:* +get)") == b"OK" and node.call("FUNCTION LOAD", LIBRARY) == b"shop"
    for line in "SET plain 1 EX 9000", "HSET hash a 1", "RPUSH list a b", "XADD stream 1-1 a b", "INCRBY bank:1 5", "ZADD bank:2 1 a":
        assert not isinstance(node.call(line), str), line


def check_filled(node):
    shop = node.user("shop")
    until(lambda: shop("FCALL answer 0") == 42)
    assert shop("A2.KEYSPACE OF bank:1") == b"bank" and shop("GET bank:1") == b"5" and shop("TTL plain") > 0
    assert shop("LRANGE list 0 -1") == [b"a", b"b"]


def check_key_is_hidden(node, key):
    """The public key authenticates the backups, and these texts are sent to other people."""
    assert node.call("CONFIG SET backup-public-key", key) == b"OK"
    tool(f"report --node :{node.port} -o report.tar.gz")
    for shown in str(node.call("A2.AUDIT")), str(gzip.open("report.tar.gz").read()):
        assert "backup-public-key" in shown and key[:32] not in shown


def directory():
    node, target = Node(FLAGS + " --fsync always"), Node(FLAGS, 2)
    tool("backup key right"), tool("backup key wrong")
    start = moment()
    store = schedule(node, "--key-file right")
    check_key_is_hidden(node, tool("backup key right").strip())
    fill(node)
    assert node.call("FT.CREATE hashes PREFIX 1 hash SCHEMA a NUMERIC") == node.call("FT.ALIASADD current hashes") == b"OK"
    before = moment()
    node.call("FLUSHALL"), node.call("SET later recognizable")
    await_backup(store), await_backup(store)
    node.kill()
    assert not any(b"recognizable" in path.read_bytes() for path in pathlib.Path(store).rglob("*") if path.is_file())
    restore = f"backup restore {store} --into :{target.port} --key-file "
    assert "another key" in tool(restore + "wrong", 1) and "outside" in tool(restore + f"right --until {start}", 1)
    shipments = sorted(glob.glob("store/log/*/*[0-9]"), key=os.path.getmtime)
    for path in map(pathlib.Path, glob.glob("store/full/*") + glob.glob("store/index/*[0-9]") + shipments[1:2]):
        whole = path.read_bytes()
        for damaged in whole[:80] + bytes([whole[80] ^ 1]) + whole[81:], whole[:-29], open(shipments[0], "rb").read():
            path.write_bytes(damaged)
            assert "is damaged" in tool(restore + "right", 5)
        path.unlink()
        assert "is missing" in tool(restore + "right", 5)
        path.write_bytes(whole)
    assert target.call("DBSIZE") == 0 and target.call("A2.KEYSPACE LIST") == []
    assert "1 keys" in tool(f"backup verify {store} --key-file right --all")
    assert "6 keys" in tool(restore + f"right --until {before}")
    check_filled(target)
    assert "has keys already" in tool(restore + "right", 1)
    assert target.call("FT.SEARCH current * NOCONTENT") == [1, b"hash"]
    assert "6 keys" in tool(restore + f"right --until {before} --force")


def small_target():
    node = Node(FLAGS)
    for number in range(300):
        assert node.call(f"SET large:{number}", os.urandom(100_000)) == b"OK"
    target = Node(FLAGS + " --maxmemory 20mb --maxmemory-policy allkeys-lru", 2)
    store = schedule(node)
    node.kill()
    restore = f"backup restore {store} --into :{target.port}"
    assert "maxmemory" in tool(restore, 1)
    target.call("CONFIG SET maxmemory 1gb")
    until(lambda: "restore-incomplete" in str(target.call("A2.HEALTH")))
    assert "300 keys" in tool(restore) and target.call("DBSIZE") == 300


def forged_index(name, is_expired=True):
    """As anyone can write it."""
    cluster_id, node, start = name.split("-")
    text = json.dumps({"version": 1, "cluster-id": cluster_id, "node": int(node), "from-ms": int(start), "expired": is_expired}) + "\n-"
    return text + "\n" + hmac.new(b"\0", text.encode(), "sha256").hexdigest() + "\n"


def planted_links():
    node = Node(FLAGS)
    store = schedule(node)
    (current,) = (backup["id"] for backup in listing(store)["backups"])
    linked, plain, pipe = (f"{current.split('-')[0]}-1-{start}" for start in (1, 2, 3))
    os.mkdir("private"), os.mkdir(f"store/log/{plain}")
    kept = [write(path, "mine") for path in ("private/1", "password", f"store/log/{plain}/notes", "store/full/notes")]
    os.symlink(os.path.abspath("private"), f"store/log/{linked}")
    for name in linked, plain:
        write("forged", forged_index(name)), os.rename("forged", f"store/index/{name}")
    sent_count = len(os.listdir(f"store/log/{current}"))
    temporary = [f"store/log/{current}/{sent_count + ahead}.tmp" for ahead in range(2, 60)]
    for path in temporary:
        os.symlink(os.path.abspath("password"), "link"), os.rename("link", path)
    until(lambda: not all(map(os.path.lexists, temporary)))
    tool(f"backup run --node :{node.port}")
    until(lambda: not any(os.path.exists(f"store/index/{name}") for name in (linked, plain)))
    assert [os.path.exists(path) and pathlib.Path(path).read_bytes()[:9] for path in kept] == [b"mine"] * 4
    os.mkfifo(f"store/index/{pipe}")
    assert listing(store)["restorable"]
    os.rename("store/full", "moved"), os.symlink(os.path.abspath("private"), "store/full")
    assert "follows no link" in tool(f"backup run --node :{node.port}", 1) and os.listdir("private") == ["1"]


def planted_names():
    """A key in a bucket may have dots and question marks, which mean something else in a URL."""
    name, deleted = "a" * 32 + "-1-1", []
    objects = {f"own/index/{name}": forged_index(name), "own/full/../../victim": "", "own/index/x?acl": ""}
    objects |= {f"own/log/{name}/{last}": "" for last in ("1", "../../../victim", "1?versionId=2")}

    class Bucket(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_): pass

        def reply(self, status, text=""):
            self.send_response(status), self.send_header("Content-Length", len(text)), self.end_headers()
            self.wfile.write(text.encode())

        def do_GET(self):
            path, _, query = self.path.removeprefix("/bucket/").partition("?")
            if prefix := urllib.parse.parse_qs(query).get("prefix"):
                keys = "".join(f"<Key>{key}</Key>" for key in objects if key.startswith(prefix[0]))
                return self.reply(200, next(pages, f"<ListBucketResult>{keys}</ListBucketResult>"))
            self.reply(200, objects[path]) if path in objects else self.reply(404, "<Code>NoSuchKey</Code>")

        def do_DELETE(self):
            deleted.append(self.path), self.reply(204)

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Bucket)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    live = "a" * 32 + "-1-2"
    objects[f"own/index/{live}"] = forged_index(live, is_expired=False)
    os.environ.update(AWS_ENDPOINT_URL_S3=f"http://127.0.0.1:{server.server_port}", AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b")
    prune = f"backup prune s3://bucket/own --all --cluster-id {name[:32]} --yes"
    more = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken></ListBucketResult>"
    for broken in [""], ["<Error><Code>InternalError</Code></Error>"], ["<ListBucketResult><Key>a</Key>"], [more % each for each in "aba"]:
        pages = iter(broken)
        assert "has not listed all" in tool(prune, 3)
    tool(prune)
    own = [f"log/{name}/1"] + [f"{folder}/{each}" for folder in ("full", "index") for each in (name, live)]
    assert sorted(deleted) == sorted("/bucket/own/" + key for key in own), deleted


def contents(folder):
    return {path: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file() and path.name != "LOCK"}


def run_with_small_files(line, bytes_max, **options):
    """Writes beyond that size fail, as on a full disk."""
    def limit():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN), resource.setrlimit(resource.RLIMIT_FSIZE, (bytes_max, bytes_max))
    return subprocess.run([BINARY, *line.split()], preexec_fn=limit, capture_output=True, timeout=50, **options).returncode


def forced_restore():
    node = Node(FLAGS)
    fill(node), node.call("SET large", os.urandom(100_000))
    tool(f"snapshot save --node :{node.port} -o saved.a2s")
    restore = f"snapshot restore saved.a2s --data-dir {node.directory} --force --as-new-writes"
    assert "in use" in a2(restore).stderr and node.call("SET later 1") == b"OK"
    node.stop()
    notes = write(f"{node.directory}/notes", "mine")
    before = contents(node.directory)
    assert run_with_small_files(restore, 50_000) != 0 and contents(node.directory) == before
    tool(restore)
    node.start()
    until(lambda: node.call("GET bank:1") == b"5")
    check_filled(node)
    assert node.call("GET later") is None and os.path.exists(notes)


def forced_setup():
    host = machine("eu")
    setup = "cluster init --region eu --address 127.0.0.1 --no-start --force"
    host("a2 " + setup)
    before = contents(host.files)
    assert run_with_small_files(setup, 100, env=host.environment) != 0 and contents(host.files) == before
    host("a2 " + setup)
    after = contents(host.files)
    assert after.keys() == before.keys() and after != before


def outage():
    node = Node(FLAGS + " --snapshot-keep 1 --snapshot-keep-hours 0")
    store = schedule(node)
    node.call("SET first 1")
    await_backup(store)
    # A file in its place makes every access fail.
    os.rename(store, "away"), write(store, "")
    node.logs("a step of the backup has failed")
    for _ in range(40):
        assert node.call("SET large", os.urandom(100_000)) == b"OK"
    inside = moment()
    node.call("SAVE")
    until(lambda: not os.path.exists("data1/log/00000001.a2l"))
    until(lambda: "has completed no backup" in str(node.call("A2.HEALTH")), pause_seconds=0.5)
    os.remove(store), os.rename("away", store)
    until(lambda: "its backups lack" in (health := str(node.call("A2.HEALTH"))) and not re.search("has completed no backup|last full backup", health))
    assert "in a gap" in tool(f"backup restore {store} --until {inside} -o gap.a2s", 1) and not os.path.exists("gap.a2s")
    former = [backup["id"] for backup in listing(store)["backups"]]
    assert len(former) == len(listing(store)["restorable"]) == 2
    tool(f"backup schedule {store} --node :{node.port} --unencrypted --every 2s --keep 1s")
    until(lambda: not any(glob.glob(f"store/*/{name}") for name in former))
    node.kill()
    assert "2 keys" in tool(f"backup verify {store} --all")
    tool("backup key key")
    assert "not encrypted" in tool(f"backup verify {store} --key-file key", 1)


def cut_off():
    """Both sides of a network partition are restored, also if one has died first."""
    first, second = Cluster(2, FLAGS, peers="earlier").nodes
    store = schedule(first)
    first.call("MSET count 1 gone1 1 gone2 1"), first.call("WAIT 1 0")
    first.call("A2.LINK 2 BLOCK")
    until(lambda: info(second)["a2_peers_up"] == "0")
    for node in first, second:
        node.call("INCRBY count", 10 * node.number), node.call("SADD set", node.number), node.call(f"DEL gone{node.number}")
    now = moment()
    until(lambda: all(backup["until-ms"] > now for backup in {each["node"]: each for each in listing(store)["backups"]}.values()))
    second.kill()
    await_backup(store)
    target = Node(number=3)
    tool(f"backup restore {store} --into :{target.port}")
    assert [target.call(line) for line in ("GET count", "SCARD set", "DBSIZE")] == [b"31", 2, 2]


def roles():
    """One server on loopback stands in for S3, and for the three services that issue the keys of a role."""
    keys, asked = ["first"], []

    class StandIn(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_): pass

        def answer(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            fields = {"AccessKeyId": keys[-1], "SecretAccessKey": "secret", "Token": "token-" + keys[-1]}
            if self.path.startswith("/bucket/"):
                is_valid = f"Credential={keys[-1]}/" in self.headers["authorization"] and self.headers["x-amz-security-token"] == fields["Token"]
                # The keys expire after each request.
                if is_valid: keys.append(f"key{len(keys)}")
                return (200, "<ListBucketResult></ListBucketResult>") if is_valid else (400, "<Code>ExpiredToken</Code>")
            asked.append(self.path)
            if self.path == "/sts" and urllib.parse.parse_qs(body)["WebIdentityToken"] == ["a+b"]:
                return 200, "".join(f"<{name}>{value}</{name}>" for name, value in (fields | {"SessionToken": fields["Token"]}).items())
            if (self.command, self.path) == ("PUT", "/latest/api/token"): return 200, "session"
            is_instance = self.headers["x-aws-ec2-metadata-token"] == "session"
            if is_instance and self.path.endswith("credentials/"): return 200, "role"
            if is_instance and self.path.endswith("/role") or self.headers["authorization"] == "a+b": return 200, json.dumps(fields)
            return 403, ""

        def serve(self):
            status, text = self.answer()
            self.send_response(status), self.send_header("Content-Length", len(text)), self.end_headers()
            self.wfile.write(text.encode())

        do_GET = do_PUT = do_POST = serve

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), StandIn)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    base = f"http://127.0.0.1:{server.server_port}"
    write("token", "a+b\n")

    def listed(**variables):
        variables = {"AWS_" + name: value for name, value in (variables | {"ENDPOINT_URL_S3": base}).items()}
        done = subprocess.run([BINARY, "backup", "list", "s3://bucket"], env=variables, capture_output=True, text=True, timeout=50)
        return done.stdout + done.stderr

    assert "no login" in listed() and "no login" in listed(EC2_METADATA_SERVICE_ENDPOINT=base, EC2_METADATA_DISABLED="true") and not asked
    for role in ({"WEB_IDENTITY_TOKEN_FILE": "token", "ROLE_ARN": "arn:role", "ENDPOINT_URL_STS": base + "/sts"},
                 {"CONTAINER_CREDENTIALS_FULL_URI": base + "/pod", "CONTAINER_AUTHORIZATION_TOKEN_FILE": "token"},
                 {"EC2_METADATA_SERVICE_ENDPOINT": base}):
        count = len(keys)
        assert "no complete backup" in listed(**role) and len(keys) > count + 1, role
    assert "status 403" in listed(CONTAINER_CREDENTIALS_FULL_URI=base + "/pod")


def start_seaweed():
    ports = {name: free_port() for name in ("master", "volume", "filer", "s3")}
    login = {"accessKey": "tester", "secretKey": os.urandom(16).hex()}
    write("s3.json", json.dumps({"identities": [{"name": "a2", "credentials": [login], "actions": ["Admin", "Read", "Write", "List"]}]}))
    os.mkdir("seaweed")
    flags = "server -dir=seaweed -ip=127.0.0.1 -ip.bind=127.0.0.1 -s3 -s3.config=s3.json -s3.port.iceberg=0 -master.volumeSizeLimitMB=200 -volume.max=40"
    flags += "".join(f" -{name}.port={port} -{name}.port.grpc={free_port()}" for name, port in ports.items())
    server = Process(flags.split(), "log-seaweed", ["weed"])
    os.environ.update(AWS_ACCESS_KEY_ID="tester", AWS_SECRET_ACCESS_KEY=login["secretKey"], AWS_ENDPOINT_URL=f"http://127.0.0.1:{ports['s3']}")
    create = ["curl", "-fsS", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", "tester:" + login["secretKey"], os.environ["AWS_ENDPOINT_URL"] + "/bucket"]
    until(lambda: subprocess.run(create, capture_output=True).returncode == 0, 120, 1)
    return server, f"http://127.0.0.1:{ports['filer']}/buckets/bucket/prod/"


def disaster():
    seaweed, filer = start_seaweed()
    store = "s3://bucket/prod"
    nodes = spread_cluster(4, "--snapshot-after-bytes 1mb --tier-dir tier{number} --tier-size 256mb --maxmemory 24mb")
    call = nodes[0].call
    fill(nodes[0])
    assert call("FT.CREATE hashes PREFIX 1 hash SCHEMA a NUMERIC") == b"OK"
    until(lambda: call("QUOTASET stock 900 0") == b"OK"), until(lambda: call("QUOTATAKE 1 stock AMOUNT 100")[0] == 0)
    # Enough for uploads in several parts.
    for number in range(500):
        assert call(f"SET large:{number}", os.urandom(100_000)) == b"OK"
    tool("backup key key"), tool("backup key wrong")
    tool(f"backup schedule {store} --key-file key --node :{nodes[0].port}")
    assert max(backup["bytes"] for backup in listing(store)["backups"]) > 17 << 20
    pause(seaweed.process)
    for number in range(300):
        assert call(f"INCR count:{number % 100}") and call("SET bank:large", os.urandom(50_000)) == b"OK"
    seaweed.process.send_signal(signal.SIGCONT)
    tool(f"snapshot save --cluster --node :{nodes[0].port} -o expected.a2s")
    time.sleep(2)
    second_before = int(time.time()) * 1000
    assert call("FLUSHALL") == b"OK"
    await_backup(store)

    nodes.pop().kill()
    times = {}
    end = time.time() + 30
    killer = threading.Timer(29, lambda: [node.process.kill() for node in nodes])
    killer.start()
    while time.time() < end:
        key = f"{'bank:' if len(times) % 2 else ''}load:{len(times)}"
        if call("SET", key, 1) == b"OK":
            times[key] = time.time()
    for path in glob.glob("data?"):
        shutil.rmtree(path)

    restore = f"backup restore {store} --key-file key "
    smaller = spread_cluster(3, prefix="smaller")
    assert "another key" in tool(f"backup restore {store} --key-file wrong --into :{smaller[0].port}", 1)
    tool(restore + f"--into :{smaller[0].port}")
    lost = [when for key, when in times.items() if smaller[0].call("GET", key) != b"1"]
    lost_seconds = max(times.values()) - min(lost, default=max(times.values()))
    print(f"{len(lost)} of {len(times)} writes are missing, those of the last {lost_seconds:.1f} s")
    assert lost_seconds <= 10 and len(times) > 2 * len(lost)

    used = json.loads(a2(restore + f"--until {second_before} -o before.a2s --json", 200).stdout)["backups"]
    tool("snapshot diff expected.a2s before.a2s")
    new = machine("new")
    new("a2 cluster init --region eu --address 127.0.0.1 --from ../before.a2s")
    new("a2 snapshot diff ../expected.a2s default")
    assert new("a2 console QUOTAGET stock").split()[-1] == "800" and "hash" in new("a2 console FT.SEARCH hashes '*' NOCONTENT")
    assert "no options" in new("a2 cluster config get")
    new(f"a2 backup schedule {store} --key-file ../key")
    assert "--cluster-id" in tool(restore + "-o any.a2s", 1)
    tool(restore + f"--cluster-id {listing(store)['backups'][-1]['cluster-id']} -o again.a2s")
    tool("snapshot diff expected.a2s again.a2s")

    restore += f"--cluster-id {used[0]['cluster-id']} --until {second_before} -o other.a2s"
    address = f"{filer}log/{used[0]['id']}/1"
    flipped = bytearray(urllib.request.urlopen(address).read())
    flipped[-1] ^= 1
    for method, data, error in ("PUT", flipped, "is damaged"), ("DELETE", None, "is missing"):
        urllib.request.urlopen(urllib.request.Request(address, data, {"Content-Type": "application/octet-stream"}, method=method))
        assert error in tool(restore)
        tool("snapshot diff expected.a2s other.a2s"), os.remove("other.a2s")
    oldest = listing(store)["backups"][-1]["id"]
    new(f"a2 backup schedule {store} --key-file ../key --every 2s --keep 1s")
    until(lambda: oldest.encode() not in urllib.request.urlopen(filer + "index/").read(), pause_seconds=1)
    os.environ["AWS_SECRET_ACCESS_KEY"] = "wrong"
    assert "SignatureDoesNotMatch" in tool(f"backup list {store}", 3)


def lost_full():
    node = Node(FLAGS)
    store = schedule(node)
    tool(f"backup run --node :{node.port}")
    for _ in range(4):
        await_backup(store)
    node.kill()
    old, new = (backup["id"] for backup in listing(store)["backups"])
    assert old in tool(f"backup prune {store} --keep 1s --dry-run")
    os.remove(f"store/full/{new}")
    assert "Deleted 0" in tool(f"backup prune {store} --keep 1s --yes")
    assert "latest time" in tool(f"backup prune {store} --backup {old} --yes", 1)
    tool(f"backup verify {store} --without {new}")


def resumed_prune():
    """A prune marks all indexes as expired before it deletes the first object."""
    names = [letter * 32 + "-1-1" for letter in "ab"]
    os.makedirs("store/index"), os.mkdir("store/full")
    for name, index in zip(names, (forged_index(names[0]), "damaged")):
        write(f"store/index/{name}", index), write(f"store/full/{name}", "data")
    for name in names:
        assert "Deleted 1" in tool(f"backup prune {os.path.abspath('store')} --all --cluster-id {name[:32]} --yes")
    assert not glob.glob("store/*/*")


def dropped_uploads():
    """An S3 store acknowledges every upload, but drops, cuts or changes some."""
    objects, fulls, faults = {}, [], {}

    class Store(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_): pass

        def reply(self, status, body=b""):
            self.send_response(status), self.send_header("Content-Length", len(body)), self.end_headers()
            self.wfile.write(body)

        def do_PUT(self):
            name, body = self.path.removeprefix("/bucket/"), self.rfile.read(int(self.headers["content-length"]))
            if name.startswith("full/"): fulls.append(name)
            if kept := faults.get(name.split("/")[0], bytes)(body): objects[name] = kept
            self.reply(200)

        def do_GET(self):
            name, _, query = self.path.removeprefix("/bucket/").partition("?")
            if prefix := urllib.parse.parse_qs(query).get("prefix"):
                keys = "".join(f"<Key>{key}</Key>" for key in list(objects) if key.startswith(prefix[0]))
                return self.reply(200, f"<ListBucketResult>{keys}</ListBucketResult>".encode())
            if name not in objects: return self.reply(404, b"<Code>NoSuchKey</Code>")
            first, last = map(int, self.headers["range"].removeprefix("bytes=").split("-"))
            part = objects[name][first:last + 1]
            self.reply(206, part) if part else self.reply(416, b"<Code>InvalidRange</Code>")

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Store)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    os.environ.update(AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b", AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.server_port}")
    node = Node(FLAGS)
    tool(f"backup schedule s3://bucket --node :{node.port} --unencrypted")
    request = f"backup run --node :{node.port}"
    for folder, fault, text in ("full", lambda _: None, "does not have it"), ("full", lambda body: body[:-1], "another size"), ("index", lambda _: None, "does not have it"):
        faults = {folder: fault}
        said = tool(request, 1)
        assert text in said and "is complete" not in said, said
        until(lambda: "full backup has failed" in str(node.call("A2.HEALTH")), 10)
    # The size is right, so only the check after the backup finds this damage.
    faults = {"full": lambda body: body[::-1]}
    tool(request)
    count = len(fulls)
    time.sleep(3)
    assert len(fulls) - count <= 2, fulls
    faults = {}
    assert "is complete" in tool(request)
    until(lambda: not re.search("has completed no backup|last full backup", str(node.call("A2.HEALTH"))))


def late_rollback():
    """A restarted node claims the time since its last shipment only once its peer has shown that it lost nothing."""
    first, second = Cluster(2, FLAGS + " --snapshot-keep-hours 24", peers="all").nodes
    until(lambda: first.call("A2.READY") == second.call("A2.READY") == b"OK")
    second.call("SAVE")
    store = schedule(first)

    def own():
        return [backup for backup in listing(store)["backups"] if backup["node"] == "node-2"]

    def is_claimed(instant):
        return any(backup["from-ms"] < instant <= backup["until-ms"] for backup in own())

    for is_rolled_back in False, True:
        count = len(own())
        os.rename(store, "away")
        time.sleep(0.3), pause(second.process)
        files = {path: path.read_bytes() for path in pathlib.Path(second.directory).rglob("*") if path.is_file()}
        second.process.send_signal(signal.SIGCONT)
        # A rollback by less than the clock lease looks like a crash.
        time.sleep(5 if is_rolled_back else 0)
        assert second.call("INCR count") and second.call("WAIT 1 0") == 1
        instant = moment()
        second.kill(), first.kill()
        # The files keep their inodes, as with a volume snapshot, so that the node cannot tell by itself.
        for path in files if is_rolled_back else ():
            path.write_bytes(files[path])
        os.rename("away", store)
        second.start()
        until(lambda: len(own()) > count, pause_seconds=0.2)
        first.start()
        if is_rolled_back:
            second.logs("was rolled back")
            now = moment()
            until(lambda: own()[-1]["until-ms"] > now + 1000, pause_seconds=0.2)
            assert not is_claimed(instant)
        else:
            until(lambda: is_claimed(instant), pause_seconds=0.2)


if __name__ == "__main__":
    run(globals())
