"""Runs the sessions of one guide, as `a2 help NAME` prints them: guides.py BINARY NAME. See Sources/Tools/README.md."""
import os, re, sys, tempfile, time
from machines import cluster, machine, machines, set_links
from nodes import POISON, a2, poisoned, run, start_redis, until

# Texts of the guide that stand for something else in this run, such as "old:6379". An event may add some.
replacements = {}
# The machine that has each address of the guides.
HOSTS = {"10.0.1.5": "eu", "10.0.2.5": "us", "10.0.3.5": "ap", "10.0.4.5": "eu2"}
# Replication is asynchronous, so these are repeated until their output matches.
READS = re.compile(r"\b(a2 status|cluster status|inspect (digest|node|history)|snapshot diff|GET|HGETALL|DBSIZE)\b")
VARYING = r"\.\.\.|\d+\.\d+\.\d+\.\d+(?::\d+)?|\b\d+(?:\.\d+)? (?:ms|s|min|B|KB|kB|MB|GB)\b"


def start_old_redis(address):
    old = machine("old")
    start_redis("--repl-diskless-sync-delay", 0, port=old.port, cwd=old.root)
    replacements[address] = f"127.0.0.1:{old.port}"


def trust_cluster():
    old, files = machine("old"), machine("eu").files
    replacements["127.0.0.1 6379"] = f"127.0.0.1 {machine('eu').port}"
    assert "OK" == old(
        f"redis-cli -p {old.port} CONFIG SET masterauth $(cat {files}/password) tls-ca-cert-file {files}/ca.crt "
        f"tls-cert-file {files}/node.crt tls-key-file {files}/node.key tls-replication yes")


def crash_twice(key, name):
    host, author = machine(name), machine("eu")
    author("a2 console WAIT 1 0")
    host("a2 console SHUTDOWN")
    until(lambda: not host.processes())
    host.environment |= poisoned()
    start = f"a2 serve >> {host.state}/a2.log 2>&1"
    host(start + " &")
    author("a2 cluster status --wait 60s")
    author(f"a2 console SET {key} '{POISON}'")
    until(lambda: not host.processes())
    host(start, status=5)
    replacements["WRITE"] = re.search(r"--skip-write (\S+)`", host(f"tail -n 1 {host.state}/a2.log"))[1]


# A line in parentheses, and the function that stages it.
EVENTS = {
    r"a cluster of (.+) is running": lambda names: cluster(*re.split(", | and ", names)),
    r"the machine (\w+) is lost": lambda name: machine(name).kill(),
    r"the process on (\w+) has ended": lambda name: until(lambda: not machine(name).processes()),
    r"the links of (\w+) fail": lambda name: set_links(name, "BLOCK"),
    r"a Redis server is running as (\S+)": start_old_redis,
    r"the old server has the password and certificate of the cluster": trust_cluster,
    r"all machines have mounted (\S+)": lambda path: replacements.update({path: tempfile.mkdtemp(dir=os.getcwd())}),
    r"a write to (\S+) has crashed (\w+) twice": crash_twice,
    r"the network is repaired": lambda: [set_links(name, "UP") for name in list(machines)],
}


def steps(text):
    """Events as texts, and commands as [machine, line, expected lines, status]."""
    found = []
    for line in re.sub(r" \\\n +", " ", text).splitlines():
        if not line.startswith("    "):
            continue
        line = line[4:]
        if command := re.fullmatch(r"(\w+)\$ (.+)", line):
            found.append([command[1], command[2], [], 0])
        elif status := re.fullmatch(r"\(exit status (\d+)\)", line):
            found[-1][3] = int(status[1])
        elif line.startswith("(") and line.endswith(")"):
            found.append(line[1:-1])
        else:
            found[-1][2].append(line)
    return found


def translated(line, host):
    line = re.sub(r"(\w+):(/\S+|\S+\.(?:a2s|key))", lambda file: os.path.join(machine(file[1]).root, machine(file[1]).local(file[2]))
                  if line.startswith("scp ") else file[0], line).replace("scp ", "cp ")
    for address, name in HOSTS.items():
        if address in line:
            port = machine(name).port
            line = line.replace(f"{address}:6379", f"127.0.0.1:{port}").replace(f"{address} -p 6379", f"127.0.0.1 -p {port}")
            line = line.replace(address, "127.0.0.1")
    for text, meant in replacements.items():
        line = re.sub(rf"(?<!\w){re.escape(text)}(?!\w)", meant, line)
    return host.local(line)


def shows(output, expected):
    """Each expected line begins a line of the output, in the same order, and ends at the end of a word."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    patterns = [".*".join(map(re.escape, re.split(VARYING, " ".join(line.split())))) + r"( |$)" for line in expected]
    return all(any(re.match(pattern, line) for line in lines) for pattern in patterns)


def perform(name, line, expected, status):
    # These need a Kubernetes or HAProxy. The nightly runs their like, in kubernetes.py, two_machines.py and failover.py.
    if line.startswith(("helm ", "kubectl ", "cat haproxy", "cat failover")):
        return
    host = machine(name)
    line, expected = translated(line, host), [host.local(each) for each in expected]
    end = time.monotonic() + (40 if READS.search(line) else 0)
    while True:
        found, output = host.run(line)
        if found == status and shows(output, expected):
            break
        assert time.monotonic() < end, f"{name}$ {line}\nstatus {found}, expected {status} and {expected}\n{output}"
        time.sleep(0.2)
    if token := re.search(r"a2 cluster join \S+ (\S+)", output):
        replacements["TOKEN"] = token[1]
    if "inspect history" in line:
        replacements["TIME"] = output.splitlines()[-1].split()[0]


def follow():
    assert shows("a 12 ms b\nc", ["a 3 ms b", "c"]) and not shows("920", ["92"]) and not shows("a\nb", ["b", "a"])
    found = steps(a2("help " + sys.argv[2]).stdout)
    assert found, "the guide has no session"
    for step in found:
        if isinstance(step, list):
            perform(*step)
            continue
        staged = [(match, stage) for pattern, stage in EVENTS.items() if (match := re.fullmatch(pattern, step))]
        assert staged, f"no entry of EVENTS stages ({step})"
        staged[0][1](*staged[0][0].groups())


run({sys.argv[2]: follow})
