#!/usr/bin/python3 -B
"""Takes the arguments of redis-server and runs A2_BINARY, for Tests/RedisSuite/run.py. a2 reads the tests' own redis.conf.

With A2_REDIS_STRONG set, the tests' database is a strong keyspace that a second node owns."""
import ctypes, os, pathlib, re, shlex, signal, socket, sys, tempfile, time

a2 = os.environ["A2_BINARY"]
if not os.path.isfile(sys.argv[1]):
    sys.exit("the adapter needs a configuration file")
with open(sys.argv[1]) as file:
    lines = [shlex.split(line) for line in file if line.strip() and not line.lstrip().startswith("#")]
lines += [shlex.split(part) for part in (" " + " ".join(sys.argv[2:])).split(" --")[1:]]
settings = {words[0]: words[1:] for words in lines}

# One thread, because some tests expect the commands of two connections to run in the order in which they were sent.
arguments = ["serve", "--config", sys.argv[1], "--threads", "1", "--pidfile", "", "--log-segment-bytes", "1mb"]
arguments += sys.argv[2:]

# A cluster with a strong keyspace cannot follow another, so run.py marks the servers that become replicas.
is_strong = "A2_REDIS_STRONG" in os.environ and settings.get("dbfilename") != ["replica.rdb"]
# For owner.tcl.
owner_file = f"owner-{settings.get('port', ['0'])[0]}"
if os.path.exists(owner_file):
    os.remove(owner_file)
if is_strong:
    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "EndToEndTests/Scripts"))
    from nodes import Process, free_port

    peer_port = free_port()
    owner_port = free_port()
    with open(owner_file, "w") as file:
        file.write(str(owner_port))
    folder = tempfile.mkdtemp(dir=settings.get("dir", ["."])[0])
    secret = ["--peer-secret-file", os.path.abspath(os.path.join(folder, "secret")), "--peer-plaintext"]
    with open(os.open(secret[1], os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(os.urandom(32).hex())
    owner = ["serve", "--threads", "1", "--port", str(owner_port), "--peer-port", str(peer_port), "--node-id", "2",
             "--strong", "9:", "--data-dir", os.path.join(folder, "data"), "--enable-debug-command", "yes"] + secret
    for name, values in settings.items():
        if re.match(os.environ["A2_REDIS_OWNER_SETTINGS"], name):
            owner += [f"--{name}", " ".join(values)]
    # PR_SET_PDEATHSIG: the owner ends with the node that the tests know.
    Process(owner, os.path.join(folder, "log"), command=[a2], preexec_fn=lambda: ctypes.CDLL(None).prctl(1, signal.SIGKILL))
    arguments += ["--node-id", "1", "--peer-port", "0", "--peer", f"127.0.0.1:{peer_port}"]
    arguments += ["--strong", "9:", "--strong-timeout", "60000", "--strong-election-timeout", "60000"] + secret


def is_ready(connection):
    """A node whose users come from a file does not say whether it is ready."""
    for password in settings.get("requirepass", []):
        connection.sendall(f"AUTH {password}\r\n".encode())
        connection.recv(1000)
    connection.sendall(b"A2.READY\r\n")
    if not connection.recv(1000).startswith((b"+OK", b"-NOAUTH", b"-NOPERM")):
        return False
    # The first strong command waits for the link to the owner, and some tests allow theirs only 200 ms.
    for line in b"SELECT 9\r\n", b"DBSIZE\r\n":
        connection.sendall(line)
        connection.recv(1000)
    return True


# The tests wait for these two lines in the server's log.
greeting, has_tcp = f"a2 has PID: {os.getpid()}", settings.get("bind") != [""]
if has_tcp:
    print(greeting, flush=True)
if os.fork():
    os.execv(a2, [a2] + arguments)
for _ in range(3000):
    try:
        if not has_tcp:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(settings["unixsocket"][0])
                if is_strong and not is_ready(connection):
                    raise ConnectionRefusedError
            # That test connects as soon as it has seen the first line.
            print(greeting, flush=True)
        else:
            with socket.create_connection(("127.0.0.1", int(settings["port"][0]))) as connection:
                if is_strong and not is_ready(connection):
                    raise ConnectionRefusedError
    except OSError:
        time.sleep(0.01)
    else:
        print("Ready to accept connections", flush=True)
        break
