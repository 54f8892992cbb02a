"""Node keys, rotations, cluster settings, the audit log and undo from another machine: fleet.py BINARY NAME."""
import json, os, pathlib, shutil, socket, subprocess, threading, time, urllib.request
import redis
from machines import cluster, machine
from nodes import Client, Cluster, Node, a2, info, run, until, write

SECRETS = "password", "peer-secret", "certificates"


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(port))) == 0


def serve(host):
    # The sockets of a process that has ended stay open until its last thread is gone.
    ports = host.port, host.environment["A2_PEER_PORT"], host.environment["A2_HTTP"].split(":")[1]
    until(lambda: not any(map(is_listening, ports)))
    host(f"a2 serve >> {host.state}/a2.log 2>&1 &")
    try:
        until(lambda: host.run("a2 console PING")[0] in (0, 1))
    except AssertionError as error:
        raise AssertionError(open(f"{host.state}/a2.log").read()[-1000:]) from error


def text(host, name):
    return open(f"{host.files}/{name}").read()


def login(host):
    """What an application would have copied."""
    return {"password": text(host, "password").strip(), "ssl_ca_data": "".join(text(host, "ca.crt").partition("END CERTIFICATE-----\n")[:2])}


def connect(host, options):
    return redis.Redis("127.0.0.1", host.port, ssl=True, ssl_check_hostname=True, socket_timeout=40, **options)


def accepts(host, options):
    try:
        return connect(host, options).ping()
    except redis.RedisError:
        return False


def tool(line, status=0):
    done = a2(line, 120)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def revocation():
    eu, us = cluster("eu", "us")
    assert text(eu, "issuer.pem")[:200] != text(us, "issuer.pem")[:200] and not list(pathlib.Path().rglob("a2/ca.key"))
    said = us("a2 cluster remove eu --yes")
    assert "key was revoked" in said and "a2 cluster rotate password" in said

    def is_exposed():
        return "secrets-not-rotated" in us("a2 console A2.HEALTH")

    until(is_exposed)
    until(lambda: not eu.processes())
    us("a2 console SET written later")
    # The removed machine has the peer secret. It tries another name with its own key, and then with a new one.
    for refusal in "was revoked", "has no key that the other knows":
        shutil.rmtree(eu.state + "/a2-data")
        eu.environment.update(A2_NAME="other", A2_PEER="127.0.0.1:" + us.environment["A2_PEER_PORT"])
        serve(eu)
        until(lambda: refusal in open(eu.state + "/a2.log").read())
        assert "LOADING" in eu.run("a2 console GET written")[1] and "other" not in us("a2 console A2.PEERS")
        eu.kill()
        os.remove(eu.files + "/peer.key")
    ap = machine("ap")
    ap(us("a2 cluster add ap -q"))
    assert connect(ap, login(eu)).get("written") == b"later"

    planted = eu("a2 backup key planted 2>/dev/null")
    for field, is_reported in ("key", True), ("revoked", False):
        connect(us, login(eu)).execute_command("A2.RECORDS", "SET", f"{field}:{planted}", "ap")
        assert ("ap has several valid keys" in us("a2 cluster rotate peer-secret --overlap 0")) == is_reported

    old = login(us)
    ap.kill()
    for secret in SECRETS:
        assert "ap is unreachable" in us(f"a2 cluster rotate {secret}")
    middle = login(us)
    assert is_exposed()
    assert accepts(us, old) and accepts(us, middle) and "--overlap 0" in us("a2 cluster rotate password", 1)
    for secret in SECRETS:
        us(f"a2 cluster rotate {secret} --overlap 0")
    until(lambda: not is_exposed())
    serve(ap)
    new = login(us)
    until(lambda: all(text(ap, name) == text(us, name) for name in ("password", "peer-secret", "ca.crt")))
    for host in us, ap:
        until(lambda: accepts(host, new))
        for former in old, middle:
            until(lambda: not any(accepts(host, new | {part: former[part]}) for part in former))
    kept = b"".join(path.read_bytes() for path in pathlib.Path(us.state).rglob("*") if path.is_file())
    for secret in new["password"], text(us, "peer-secret").strip(), "PRIVATE KEY":
        assert secret.encode() not in kept


def revoked_member():
    """A revocation also closes the direct links of a node whose id stays a member."""
    flags = f"--peer-secret-file {write('secret', os.urandom(16).hex())} --peer-key-file key{{number}}"
    first, second = Cluster(2, flags + " --strong-timeout 1000", peers="earlier").nodes
    until(lambda: first.call("A2.KEYSPACE CREATE bank PREFIX bank: VOTERS 1") == b"OK" or "bank" in str(first.call("A2.KEYSPACE LIST")))
    until(lambda: first.call("SET bank:1 private") == b"OK" and second.call("GET bank:1") == b"private")
    until(lambda: all(node.call("CONFIG SET peer-admission invitation") == b"OK" for node in (second, first)))
    entries = lambda: os.path.exists("key1.known") and [line for line in open("key1.known") if "node-2" in line]
    until(entries)
    assert first.call("A2.RECORDS SET " + entries()[0].replace("key:", "revoked:")) == b"OK"
    first.logs("was revoked")
    until(lambda: second.call("GET bank:1") != b"private")


def missed_rotations():
    """A node that was away for two rotations accepts the same secrets as the others."""
    eu, us = cluster("eu", "us")
    leaked = login(eu)
    us.kill()
    for overlap in "0", "1h":
        former = login(eu)
        for secret in SECRETS:
            eu(f"a2 cluster rotate {secret} --overlap {overlap}")
    serve(us)
    until(lambda: accepts(us, login(eu)) and text(us, "peer-secret") == text(eu, "peer-secret"))
    assert not any(accepts(us, login(eu) | {part: leaked[part]}) for part in leaked)
    assert accepts(us, former)
    until(lambda: all(text(us, name) == text(eu, name) for name in ("ca.crt", "peer-secret.rotation")))


def long_lineage():
    """Each node is invited by the previous one. Java accepts ten certificates, also during a rotation."""
    (last,) = cluster("n0")
    trusted = login(last)
    for number in range(1, 6):
        inviter, last = last, machine(f"n{number}")
        last(inviter(f"a2 cluster add n{number} -q"))
        last(f"a2 cluster remove {inviter.name} --yes --keep-secrets")
    assert text(last, "node.crt").count("BEGIN CERTIFICATE") == 5 and accepts(last, trusted)
    # The removed inviter has the same CA key as the last node. It may present any certificate that it has seen.
    shutil.copy(inviter.files + "/issuer.pem", "leaked.pem")
    assert text(inviter, "issuer.pem") == text(last, "issuer.pem")
    subprocess.run("openssl req -x509 -new -key certificates/localhost.key -subj /CN=forged -CA leaked.pem -out forged.crt",
                   shell=True, check=True, capture_output=True)

    def is_fooled(authorities):
        write("seen.pem", open("leaked.pem").read() + text(last, "node.crt")), write("trusted.pem", authorities)
        return subprocess.run("openssl verify -CAfile trusted.pem -untrusted seen.pem forged.crt".split(), capture_output=True).returncode == 0

    last("a2 cluster rotate certificates")
    assert text(last, "node.crt").count("BEGIN CERTIFICATE") == 7 and accepts(last, trusted)
    assert is_fooled(trusted["ssl_ca_data"]) and not is_fooled(login(last)["ssl_ca_data"])
    last("a2 cluster rotate certificates --overlap 0")
    assert not is_fooled(text(last, "ca.crt"))


def expire(path, key, signer, signer_key, end=1577923200):
    """Replaces a certificate with one for the same name and key that expires at a Unix time, by default long ago."""
    write("ca.conf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
          "default_md=sha256\ncopy_extensions=copy\npolicy=any\n[any]\ncommonName=supplied\n")
    write("index", "")
    subprocess.run(
        f"openssl x509 -x509toreq -in {path} -key {key} -copy_extensions copy -out request && "
        f"openssl ca -batch -notext -config ca.conf -in request -cert {signer} -keyfile {signer_key} "
        f"-startdate 200101000000Z -enddate {time.strftime('%y%m%d%H%M%SZ', time.gmtime(end))} -out expired.crt && cp expired.crt {path}",
        shell=True, check=True, capture_output=True)


def expired_while_away():
    """A node whose certificate has expired starts, so that it can follow the rotation that it has missed."""
    eu, us = cluster("eu", "us")
    us.kill()
    eu("a2 cluster rotate certificates --overlap 0")
    expire(*(f"{us.files}/{name}" for name in ("node.crt", "node.key", "issuer.pem", "issuer.pem")))
    serve(us)
    until(lambda: accepts(us, login(eu)))


def rotate_expiring(eu, end):
    """Rotates the certificates of a node whose CA expires at this Unix time."""
    key = write("issuer.key", "".join(text(eu, "issuer.pem").partition("END PRIVATE KEY-----\n")[:2]))
    expire(eu.files + "/issuer.pem", key, "certificates/ca.crt", "certificates/ca.key", end)
    write(eu.files + "/issuer.pem", open(key).read() + text(eu, "issuer.pem"))
    eu("a2 cluster rotate certificates --insecure")


def expiry_in_overlap():
    """The bridge stays for as long as it is valid, and no longer."""
    (eu,) = cluster("eu")
    end = time.time() + 5
    rotate_expiring(eu, end)
    assert text(eu, "node.crt").count("BEGIN CERTIFICATE") == 4 or time.time() > end - 2
    until(lambda: text(eu, "node.crt").count("BEGIN CERTIFICATE") == 2, 20)
    until(lambda: accepts(eu, login(eu)) and "has expired" not in eu("a2 console A2.HEALTH"))


def rotation_after_expiry():
    """The overlap of a rotation does not keep an expired authority in the chain."""
    (eu,) = cluster("eu")
    rotate_expiring(eu, time.time() - 60)
    assert text(eu, "node.crt").count("BEGIN CERTIFICATE") == 2
    until(lambda: accepts(eu, login(eu)) and "has expired" not in eu("a2 console A2.HEALTH"))


def expired_authority():
    """No client would accept what it signs."""
    expire(*["certificates/ca.crt", "certificates/ca.key"] * 2)
    assert "ca.crt has expired" in tool("certificates server renewed", 1)
    assert not os.path.exists("certificates/renewed.key")


def expiry_metric():
    """A node that joined late has a certificate that outlives its chain."""
    (eu,) = cluster("eu")
    subprocess.run("openssl req -x509 -new -key certificates/ca.key -subj /CN=middle -days 1 -out middle.crt",
                   shell=True, check=True, capture_output=True)
    write(eu.files + "/node.crt", text(eu, "node.crt") + open("middle.crt").read())

    def expiry():
        page = urllib.request.urlopen(f"http://{eu.environment['A2_HTTP']}/metrics").read().decode()
        return float(page.partition("\na2_tls_certificate_expiry_timestamp_seconds ")[2].split()[0])

    eu.kill()
    serve(eu)
    assert expiry() < time.time() + 2 * 86400


def rotations_under_load():
    # The invitation of ap does not have the key of us.
    (eu,), us, ap = cluster("eu"), machine("us"), machine("ap")
    earlier = eu("a2 cluster add ap -q")
    us(eu("a2 cluster add us -q")), ap(earlier)
    eu("a2 cluster status --wait 60s")
    eu("a2 console A2.KEYSPACE CREATE strong PREFIX strong:")
    current, counts, errors, done = [login(eu)], {}, [], threading.Event()

    def work(host, key):
        """One connection stays open, and one is new for each command."""
        lasting = connect(host, current[0])
        try:
            while not done.is_set():
                lasting.incr(key)
                with connect(host, current[0]) as fresh:
                    fresh.incr(key)
                counts[key] = counts.get(key, 0) + 2
        except redis.RedisError as error:
            errors.append(error)

    workers = [threading.Thread(target=work, args=(host, prefix + host.name), daemon=True) for host in (eu, us) for prefix in ("", "strong:")]
    for worker in workers:
        worker.start()
    for is_down in False, True:
        old = current[0]
        if is_down:
            ap.kill()
        for secret in SECRETS:
            us(f"a2 cluster rotate {secret} --overlap 25s")
        if not is_down:
            machine("sa")(us("a2 cluster add sa -q"))
            assert accepts(machine("sa"), old)
        time.sleep(2)
        current[0] = login(us)
        for host in eu, us, machine("sa"):
            until(lambda: not any(accepts(host, current[0] | {part: old[part]}) for part in old), 60, 0.5)
    serve(ap)
    until(lambda: accepts(ap, current[0]))
    eu("a2 cluster status --wait 60s")
    done.set()
    for worker in workers:
        worker.join()
    assert not errors and len(counts) == 4, errors
    until(lambda: list(map(int, connect(ap, current[0]).mget("eu", "us"))) == [counts["eu"], counts["us"]])
    assert all(int(connect(ap, current[0]).get(key)) == count for key, count in counts.items())
    print(sum(counts.values()), "increments, and no error")

    # An expelled founder that returns with its data has to learn of that, although its key and secret are void.
    eu.kill()
    us("a2 cluster remove eu --yes")
    us("a2 cluster rotate peer-secret --overlap 0")
    serve(eu)
    until(lambda: "READONLY" in eu.run("a2 console SET intruder 1")[1])
    assert connect(us, current[0]).get("intruder") is None


def audit_to_pipe():
    os.mkfifo("pipe")
    node = Node(f"--ephemeral --audit-file {os.path.abspath('pipe')}", number=9)
    until(lambda: node.call("FLUSHALL") == b"OK")
    with open("pipe") as pipe:
        assert "FLUSHALL" in pipe.readline()
    node.kill()


def audit_under_flood():
    node = Node(f"--ephemeral --audit-file {os.path.abspath('flood.log')}", number=9)
    client = Client(node.port)
    until(lambda: client("FLUSHALL") == b"OK")
    for _ in range(1001):
        assert client("SCRIPT FLUSH") == b"OK"
    node.stop()
    counts = [entry["count"] for entry in map(json.loads, open("flood.log")) if entry["command"] == "SCRIPT FLUSH"]
    assert sum(counts) == 1001 and len(counts) < 100, counts


def settings_and_audit():
    audit_to_pipe()
    audit_under_flood()
    first, second = Cluster(2, "--timeout 500 --log-segment-bytes 1mb", peers="earlier").nodes
    config = lambda line, status=0: tool(f"cluster config {line} --node :{first.port}", status)
    timeout = lambda node: node.call("CONFIG GET timeout")[1]
    for wrong in "timeout soon", "port 1", "threads 1", "requirepass x", "no-such 1":
        config("set hz 20 " + wrong, 2)
    assert "no options" in config("get")
    second.stop()
    assert json.loads(config("set timeout 600 --json"))["unreachable"] == ["node-2"]
    second.start()
    until(lambda: timeout(second) == b"600" and a2(f"cluster config diff --node :{first.port}").returncode == 0)
    second.call("CONFIG SET timeout 700")
    assert json.loads(config("diff --json", 1))["options"] == {"timeout": {"cluster": "600", "nodes": {"node-1": "600", "node-2": "700"}}}
    config("set timeout 600")
    assert timeout(second) == b"600"
    assert "has no key" in config("set peer-admission invitation", 1)
    until(lambda: "change-not-applied" in str(first.call("A2.HEALTH")))
    config("unset peer-admission")
    assert "no key of its own" in tool(f"cluster rotate password --node :{first.port}", 1)

    first.call("ACL SETUSER shop on >pass >hidden ~* +@all -config")
    for rules in "~* >hidden", "(>hidden)":
        first.call("ACL SETUSER quoted", rules)
    shop = second.user("shop")
    for line in "AUTH hidden hidden", "CONFIG SET masterauth hidden", "MULTI", "FLUSHDB", "EXEC", "MULTI", "SAVE", "DISCARD", "SET k v":
        shop(line)
    shop("EVAL", "redis.call('FLUSHALL')", 0)
    assert "config|set" in shop("A2.RECORDS SET config:timeout", "1 1")
    for node in first, second:
        node.stop()
    for node in second, first:
        node.start()
        assert timeout(node) == b"600"
    until(lambda: a2(f"cluster status --node :{first.port}").stdout.count(" 1 of 1 ") == 2 and first.call("SET k v") == b"OK")
    config("unset timeout")
    assert timeout(first) == b"500"
    shown = tool(f"console -p {first.port} :events --audit --all --json")
    entries = {(each["node"], each["user"], each["command"], each["outcome"]) for each in json.loads(shown)["rows"]}
    assert entries >= {
        ("node-1", "default", "ACL SETUSER shop on (redacted) (redacted) ~* +@all -config", "accepted"),
        ("node-2", "(unknown)", "AUTH", "login-failed"), ("node-2", "shop", "CONFIG SET masterauth (redacted)", "rejected"),
        ("node-2", "shop", "FLUSHDB", "accepted"), ("node-2", "shop", "FLUSHALL", "accepted"),
        ("node-2", "shop", "A2.RECORDS SET config:timeout 1 1", "failed")}, entries
    assert "SET k v" not in shown and "hidden" not in shown + open("data1/audit.log").read() + open("data2/audit.log").read()


def spread_cluster(count, flags="", **options):
    """Returns its nodes, once each partition has exactly its copies."""
    nodes = Cluster(count, "--copies 2 --log-segment-bytes 1mb --strong-timeout 30000 " + flags, peers="all", **options).nodes
    held = lambda node: sum(letter != "-" for letter in info(node, "placement").get("a2_partition_phases", ""))
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes) and sum(map(held, nodes)) == 2 * 255 + count, 200, 0.2)
    return nodes


def remote_undo():
    nodes = spread_cluster(3)
    call, node = nodes[0].call, f":{nodes[0].port}"
    until(lambda: call("A2.KEYSPACE CREATE bank PREFIX bank: VOTERS 2") == b"OK")
    keys = [f"key:{number}" for number in range(200)] + ["bank:1"]
    for key in keys:
        assert call("SET", key, "first") == call("SET", key, key) == b"OK"
    assert call("FLUSHALL") == call("SET key:0 newer") == b"OK"
    for path in "../data2/identity", "audit.log", "log/../LOCK", "/etc/passwd":
        assert "no such file" in call(f"A2.FILES {path} 0 10")
    # Without this file, the tool cannot tell that the node is on its machine.
    os.remove("data1/LOCK")
    for key in "key:1", "bank:1":
        versions = [json.loads(line) for line in tool(f"inspect history {key} --node {node} --json").splitlines()]
        assert [each.get("value") for each in versions] == ["first", key, None], versions
    assert "200 keys written" in tool(f"undo flush --yes --node {node}")
    assert [call("GET", key).decode() for key in keys] == ["newer"] + keys[1:]


if __name__ == "__main__":
    run(globals())
