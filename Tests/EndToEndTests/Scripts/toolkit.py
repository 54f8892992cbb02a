"""The steps of GuideTests for `a2 cluster`, named connections and `a2 demo`: toolkit.py BINARY NAME."""
import hashlib, http.client, json, os, pathlib, re, signal, stat, subprocess, time
from xml.etree import ElementTree
from machines import cluster, machine, set_links
from nodes import BINARY, Client, Node, run, until, write


def tokens():
    (eu,), us, thief = cluster("eu"), machine("us"), machine("thief")
    eu("a2 console CONFIG SET slowlog-log-slower-than 0")
    file = pathlib.Path(eu.files, "a2.toml")
    with_tier = file.read_text().replace("[memory]\n", '[memory]\ntier-dir = "tier"\ntier-size = "8mb"\n')
    file.write_text(with_tier + '[source]\nreplicaof = "127.0.0.1 1"\n')
    stale, command = eu("a2 cluster add us -q"), eu("a2 cluster add us -q")
    secret, fingerprint = command.split()[-1].split(".")
    assert "no such invitation" in thief(stale, 4)
    assert "no such invitation" in thief(command.replace(secret, secret[::-1]), 4)
    assert "incomplete" in thief(command[:-1], 2)
    # Another server gets no byte of the secret, and neither that nor a local mistake uses the token up.
    impostor = Node(f"--peer-secret-file {write('secret', os.urandom(16).hex())} --peer-key-file key")
    assert "another certificate" in thief(command.replace(str(eu.port), str(impostor.tls_port)), 4)
    assert b"redeem" not in impostor.call("INFO commandstats")
    assert "another port" in us(f"{command} --port {eu.port}", 3)
    assert not os.path.exists(thief.files + "/password")
    us(f"echo {secret}.{fingerprint} | {command.rpartition(' ')[0]} -")
    assert "no such invitation" in thief(command, 4)
    assert "exists already" in us(command, 1) and "member already" in us("a2 cluster add eu", 1)
    settings = open(us.files + "/a2.toml").read()
    assert "replicaof" not in settings and "tier-size" not in settings and "window-bytes" in settings
    assert "gets no password" in thief("a2 cluster init --region x --masterauth secret", 2)
    for name in "password", "peer-secret", "peer.key", "issuer.pem", "node.key":
        assert stat.S_IMODE(os.stat(f"{us.files}/{name}").st_mode) == 0o600, name
    kept = eu("a2 console SLOWLOG GET 128").encode() + b"".join(path.read_bytes() for path in pathlib.Path(eu.state).rglob("*") if path.is_file())
    assert b"A2.REDEEM" in kept and b"was redeemed" in kept
    for text in secret, open(eu.files + "/peer-secret").read().strip(), "PRIVATE KEY":
        assert text.encode() not in kept, text
    assert "NOAUTH" in eu(f"a2 console --node :{eu.port} --insecure A2.INVITE n {fingerprint} 9 x", 4)
    assert impostor.call(f"A2.INVITE n {hashlib.sha256(b's').hexdigest()} 1 payload") == b"OK"
    assert "A2.REDEEM (node us, invited by default)" in eu("a2 console A2.AUDIT")
    assert impostor.call("ACL SETUSER inviter on >p +a2.invite") == b"OK"
    inviter = Client(impostor.port)
    assert inviter("AUTH inviter p") == b"OK" and "'acl|setuser'" in inviter(f"A2.INVITE n {fingerprint} 9 x")
    assert "only over TLS" in impostor.call("A2.REDEEM s", "0" * 128)
    # The passing of time is what is tested, and more of it changes nothing.
    time.sleep(1.01)
    assert "no such invitation" in Client(impostor.tls_port, tls=True)("A2.REDEEM s", "0" * 128)
    assert "between 1 and" in impostor.call(f"A2.INVITE n {fingerprint} {2**63 - 1} x")


def expulsion():
    eu, us, ap = cluster("eu", "us", "ap")
    status = lambda: json.loads(eu.run("a2 cluster status --json")[1])
    eu("a2 console A2.LINK us BLOCK")
    until(lambda: [(each["code"], each["next"]) for each in status()["findings"]] == [("link-down", "to end it: a2 console -c '@eu A2.LINK us UP'")])
    eu("a2 console A2.LINK us UP")
    assert "is running" in eu("a2 cluster replace ap", 1) and "--yes" in eu("a2 cluster remove ap", 1)
    set_links("ap", "BLOCK"), eu("a2 console A2.LINK ap BLOCK")
    until(lambda: [node["state"] for node in status()["nodes"]] == ["up", "up", "isolated"])
    for verb in "remove ap --yes --force", "replace ap":
        assert "still answers clients" in eu("a2 cluster " + verb, 1)
    os.kill(ap.processes()[0], signal.SIGSTOP)
    assert "may be running" in eu("a2 cluster remove ap --yes", 1)
    ap.kill()
    assert "unreachable" in eu("a2 cluster add sa", 1)
    assert "expelled" in eu("a2 cluster remove ap --yes")
    eu("a2 cluster status --wait 60s"), eu("a2 console A2.LINK ap UP")
    assert [node["name"] for node in status()["nodes"]] == ["eu", "us"]
    eu.kill(), eu("a2 cluster status", 3)


def named_connections():
    node, plain, laptop = Node("--requirepass sesame"), Node(number=2), machine("laptop")
    os.makedirs(laptop.files), write(laptop.files + "/password", "sesame\r\n")
    secure = f'uri = ":{node.tls_port}", cacert = "{os.path.abspath("certificates/ca.crt")}"'
    write(laptop.files + "/a2.toml", f"""[console.nodes]
        default = {{ {secure}, password-file = "password" }}
        locked = {{ {secure}, password-file = "missing" }}
        misnamed = {{ {secure}, sni = "other" }}
        plain = ":{plain.port}"
        """)
    assert laptop("REDISCLI_AUTH=wrong a2 console SET k v") == "OK"
    assert "missing" in laptop("a2 console locked PING", 2) and "mismatch" in laptop("a2 inspect peers --node misnamed", 3)
    laptop("a2 snapshot save -o all.a2s && a2 snapshot restore all.a2s --into plain --as-new-writes && a2 snapshot diff default plain")
    for form in "plain", f":{plain.port}", f"-p {plain.port}", f"--node localhost:{plain.port}":
        assert laptop(f"a2 console {form} GET k") == "v" and "node-2" in laptop(f"a2 inspect node {form}"), form
    assert "node-2" in laptop(f"a2 inspect node localhost -p {plain.port}")
    assert "not both" in laptop("a2 status plain --node default", 2)
    for tool in "console", "inspect node", "status --node default", "bench run -n 1":
        assert "WRONGPASS" in laptop(f"a2 {tool} -a wrong" + " PING" * (tool == "console"), 4), tool
    laptop("a2 bench run -t ping -n 10 -c 1")


def managed_node():
    """a2 stop, restart and logs, for a node of cluster init and for one that systemd runs."""
    (eu,) = cluster("eu")
    eu("a2 console SET kept 1")
    (first,) = eu.processes()
    assert "Node eu is ready" in eu("a2 restart") and eu.processes() not in ([], [first]) and eu("a2 console GET kept --json") == '"1"'
    assert eu("a2 logs").count(" serving ") == 2 and eu("a2 logs -n 1") == eu(f"tail -n 1 {eu.state}/a2.log")
    assert "eu" in eu("a2 inspect key kept") and "default" not in eu("a2 inspect key kept; a2 inspect doctor; true")
    assert "log/" in eu(f"a2 inspect {eu.state}/a2-data") and "1 keys" in eu(f"a2 snapshot save --data-dir {eu.state}/a2-data -o live.a2s")
    assert re.search(r"RDB.*\nkeys +1\n +strings +1", eu("a2 snapshot export-rdb live.a2s -o dump.rdb && a2 inspect dump.rdb"))
    assert "--into default --as-new-writes" in eu("a2 snapshot restore live.a2s", status=2)

    # A mistake in the file must not cost the running node.
    running = eu.processes()
    eu(f"cp {eu.files}/a2.toml good.toml && sed -i 's,^password-file = \"/,&missing/,' {eu.files}/a2.toml")
    assert "nothing was changed" in eu("a2 restart", status=6) and eu.processes() == running
    eu(f"cp good.toml {eu.files}/a2.toml")

    for program in "systemctl", "journalctl":
        with open(f"{eu.root}/bin/{program}", "w") as script:
            script.write(f'#!/bin/sh\n[ "$1" = show ] && echo MainPID={running[0]} || echo {program} "$@"\n')
        os.chmod(script.name, 0o755)
    assert "systemctl stop a2.service" in eu("a2 stop") and "systemctl restart a2.service" in eu("a2 restart")
    assert eu("a2 logs -f -n 7") == "journalctl --unit a2.service --no-pager --lines 7 --follow" and eu.processes() == running
    eu("rm bin/systemctl")

    assert "has stopped" in eu("a2 stop") and not eu.processes() and "was not running" in eu("a2 stop")
    assert "serving" in eu("a2 logs") and "is ready" in eu("a2 restart") and eu("a2 console GET kept") == "1"


def metrics_port():
    eu = machine("eu")
    del eu.environment["A2_HTTP"]
    # No other test listens on this address.
    facts = json.loads(eu("a2 cluster init --region eu --bind 127.0.71.1 --address 127.0.71.1 --json"))
    wire = http.client.HTTPConnection(facts["metrics"].split("/")[2], timeout=40)
    for path, status in ("/metrics", 200), ("/ping", 404):
        wire.request("GET", path)
        response = wire.getresponse()
        assert response.read() and response.status == status, path


def bound_address():
    """A node that does not listen on 127.0.0.1 can invite another."""
    eu = machine("eu")
    eu.environment["A2_BIND"] = "127.0.0.2"
    eu("a2 cluster init --region eu --address 127.0.0.2")
    assert eu("a2 cluster add us --quiet").startswith("a2 cluster join 127.0.0.2:")


def plain_ports():
    """The written file keeps an explicit choice, and has no port that takes passwords in plain text without one."""
    eu = machine("eu")
    line, file = "a2 cluster init --region eu --no-start --force", pathlib.Path(eu.files, "a2.toml")
    for flags in "--grpc 127.0.0.1:1", "--http-commands yes":
        assert "-tls to yes, or to no" in eu(f"{line} {flags}", 2) and not file.exists()
    eu(line)
    assert "http-commands = false" in file.read_text()
    eu(f"{line} --grpc 127.0.0.1:1 --grpc-tls no --http-tls no")
    assert "http-commands" not in file.read_text()
    eu("a2 serve --check-config")


def lost_volume():
    eu, us = cluster("eu", "us")
    eu("a2 console A2.KEYSPACE CREATE s PREFIX s: VOTERS 1 && a2 console SET s:k strong")
    def figure(at, name):
        words = at.run("a2 console A2.KEYSPACE INFO s")[1].split("\n")
        return words[words.index(name) + 1] if name in words else None
    until(lambda: figure(us, "applied") == figure(eu, "commit"))
    us("a2 console SET k v"), eu.kill(), eu(f"rm -r {eu.state}/a2-data")
    assert "has founded a cluster before" in eu("timeout 30 a2 serve", 6)
    assert "keyspace s has no quorum without eu" in us("a2 cluster replace eu", 1)
    eu(us("a2 cluster replace eu --force -q 2>/dev/null") + " --force")
    assert eu("a2 console GET k") == "v"
    assert "voter on node 1" in us("a2 console --yes A2.KEYSPACE RECOVER s FORCE")
    until(lambda: eu.run("a2 console GET s:k") == (0, "strong\n"))


def strong_voters():
    eu, us, ap = cluster("eu", "us", "ap")
    eu("a2 console A2.KEYSPACE CREATE locks PREFIX lock: && a2 console SET lock:a 1")
    ap.kill()
    until(lambda: "has a voter down" in eu.run("a2 cluster remove us")[1])
    machine("ap2")(eu("a2 cluster replace ap -q 2>/dev/null"))
    until(lambda: "--yes" in us.run("a2 cluster remove eu")[1])
    us("a2 cluster remove eu --yes")
    until(lambda: us.run("a2 console GET lock:a") == (0, "1\n"))
    us("a2 cluster status --wait 60s"), us("a2 snapshot save -o all.a2s")
    machine("new")(f"a2 cluster init --region new --address 127.0.0.1 --from {us.root}/all.a2s")
    until(lambda: machine("new").run("a2 console GET lock:a") == (0, "1\n"))


def readme():
    """The session in its picture, sent at once as a paste is."""
    rows = {}
    for word in ElementTree.parse(pathlib.Path(__file__).resolve().parents[3] / "man/console.svg").iterfind("{*}text"):
        rows.setdefault(word.get("y"), []).append(word.text)
    session = "\n".join(map(" ".join, rows.values())).partition("eu> :top")[0].splitlines()
    assert len(session) > 5, session
    typed = [line[4:] for line in session if line.startswith("eu> ")]
    done = subprocess.run([BINARY, "demo"], input="\n".join([":set typed", *typed]), capture_output=True, text=True, timeout=100)
    assert done.stdout.splitlines() == [line for line in session if not line.startswith("eu> ")], done


def pending_after_restart():
    first = Node()
    second = Node(f"--peer 127.0.0.1:{first.peer_port}", 2)
    until(lambda: second.call("A2.READY") == b"OK")
    for node in first, second:
        node.process.terminate(), node.process.wait()
    second.start()
    until(lambda: second.call("A2.PEERS"))
    (peer,) = second.call("A2.PEERS")
    assert peer[peer.index(b"pending-bytes") + 1] < 1 << 20, peer


def leaving():
    first = Node()
    second = Node(f"--peer 127.0.0.1:{first.peer_port}", 2)
    until(lambda: second.call("A2.READY") == b"OK")
    second.call.wire.send_packed_command([b"A2.LEAVE\r\nSET k v\r\n"])
    assert second.call.read() == b"OK" and "rejects writes" in second.call.read()


def demo():
    host = machine("laptop")
    lines = [":kill eu", "@us INCR while-down", ":start", ":cut us ap", ":tour", "@eu GET while-down"]
    output = host("TMPDIR=$PWD a2 demo " + " ".join(f"-c '{line}'" for line in lines))
    for text in "now on us", "eu NX\nOK\n", "GET lock:payout\neu\n", "eu:\n97\nus:\n97\nap:\n95\n", "eu:\n92\nus:\n92\nap:\n92\n", "eu:\n0\nus:\n0\nap:\n0\n", "GET tickets\n92\n":
        assert text in output, f"{text}\n{output}"
    # The second error comes if ap sends the request before it notices that the link is down.
    assert re.search("ap NX\n(NOQUORUM|UNCERTAIN) ", output), output
    assert output.endswith("\n1") and os.listdir(host.root) == ["bin"] and not host.processes(), output


def demo_advice():
    output = machine("laptop").run("TMPDIR=$PWD a2 demo --no-load -c 'SET k v' -c FLUSHALL -c ':watch 1s 3 PING' -c :status")[1]
    table, advice = output.split("data-flushed", 1)
    (address,) = set(re.findall(r"--node\s+(\S+:\d+)", advice))
    assert address in table.split(), output


def demo_spread():
    """Part of .ci/nightly: it starts five nodes, and waits for their partitions to move."""
    output = machine("laptop")("TMPDIR=$PWD a2 demo --spread -c :tour")
    for text in "eu: every partition has 2 copies", "CROSSSLOT", "{hall}seats\n97\n50\n", "short of 2 copies", "That is the tour":
        assert text in output, f"{text}\n{output}"


def demo_killed():
    host = machine("laptop")
    for number in signal.SIGKILL, signal.SIGINT:
        process = subprocess.Popen([BINARY, "demo"], cwd=host.root, env={**host.environment, "TMPDIR": host.root},
                                   stdin=subprocess.PIPE, start_new_session=True)
        until(lambda: len(list(pathlib.Path(host.root).glob("a2-demo-*/*/identity"))) == 3)
        os.killpg(process.pid, number)
        process.stdin.close(), process.wait()
        until(lambda: os.listdir(host.root) == ["bin"] and not host.processes())


run(globals())
