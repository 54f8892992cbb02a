"""Starts the servers of all tests and benchmarks in Python: `Process` any command line, `Node` and `Cluster` the usual ones.

A script is called with BINARY and the name of a function, which `run` calls in a temporary directory with certificates."""
import contextlib, os, signal, socket, ssl, subprocess, sys, tempfile, time, traceback
import redis

BINARY = os.path.abspath(sys.argv[1]) if len(sys.argv) > 1 else None
SHIMS = os.path.abspath(os.path.join(__file__, "../../Shims"))
cleanup = contextlib.ExitStack()
# TestSupport/Search.swift describes these. They leave the environment, because a node would warn of unknown names.
SEED, RUNS, SECONDS = (int(text) if (text := os.environ.pop(name, "")) else None for name in ("A2_SEED", "A2_RUNS", "A2_SECONDS"))


def seeds(count, first=0):
    """The arguments are the defaults."""
    if SEED is not None:
        first = SEED
        count = 1
    return range(first, first + (count if RUNS is None else RUNS))


def a2(line, seconds=50):
    return subprocess.run([BINARY, *line.split()], capture_output=True, text=True, timeout=seconds)


def free_port(scope=cleanup):
    """The socket stays bound without listening, so that no other test gets its port."""
    holder = scope.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


def write(name, text):
    with open(name, "w") as file:
        file.write(text)
    return name


def until(condition, seconds=40, pause_seconds=0.01):
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, f"not within {seconds} seconds"
        time.sleep(pause_seconds)


def pause(process):
    """SIGSTOP is asynchronous: threads that are running may answer until the whole process has stopped."""
    process.send_signal(signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)


def stall_disk(variable):
    """Nodes that start after this call stall while the file `still` exists. still_disk.c lists the variables."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "still.so", os.path.join(SHIMS, "still_disk.c"), "-ldl"], check=True)
    os.environ.update({"LD_PRELOAD": os.path.abspath("still.so"), variable: "still"})


# As in poisoned_copy.c.
POISON = "a value that crashes whoever merges it"


def poisoned():
    """The variables of a process that traps when it merges or replays POISON."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "poison.so", os.path.join(SHIMS, "poisoned_copy.c")], check=True)
    return {"LD_PRELOAD": os.path.abspath("poison.so")}


class Parser(redis.connection.DefaultParser):
    """redis-py removes the codes that it knows from an error, and each version knows more. These are those of 4.3."""
    EXCEPTION_CLASSES = {code: redis.connection.DefaultParser.EXCEPTION_CLASSES[code]
                         for code in ("ERR", "EXECABORT", "LOADING", "NOSCRIPT", "READONLY", "NOAUTH", "NOPERM")}


class Client:
    """Never connects again, and returns errors as texts."""

    def __init__(self, port, tls=False, timeout_seconds=40, **options):
        kind = redis.SSLConnection if tls else redis.Connection
        if tls:
            options["ssl_ca_certs"] = "certificates/ca.crt"
        self.wire = kind(host="127.0.0.1", port=port, socket_timeout=timeout_seconds, parser_class=Parser, **options)
        # Later versions would begin with CLIENT SETINFO, and disconnect if that gets NOAUTH or LOADING.
        self.wire.lib_name = self.wire.lib_version = None

    def send(self, line, *more):
        self.wire.send_command(*line.split(), *more)

    def read(self):
        try:
            return self.wire.read_response()
        except (redis.ResponseError, redis.AuthenticationError, redis.BusyLoadingError) as error:
            return str(error)
        except redis.ConnectionError:
            return "closed"

    def __call__(self, line, *more):
        try:
            self.send(line, *more)
        except redis.ConnectionError:
            return "closed"
        return self.read()


class Process:
    """Runs `command` with `flags` until `scope` closes. `options` go to Popen."""
    command = [BINARY]

    def __init__(self, flags, log_path, command=None, variables={}, scope=cleanup, **options):
        self.command = command or self.command
        self.flags = list(map(str, flags))
        self.log_path = log_path
        self.variables = variables
        self.scope = scope
        self.options = options
        self.start()

    def start(self):
        """Each start has a new log. The earlier ones are kept beside it, to explain a failure."""
        with contextlib.suppress(FileNotFoundError):
            text = self.log
            with open(self.log_path + ".earlier", "a") as earlier:
                earlier.write(text)
        with open(self.log_path, "w") as log:
            self.process = self.scope.enter_context(subprocess.Popen(
                [*self.command, *self.flags], env=os.environ | self.variables, stdout=log, stderr=log, **self.options))
        self.scope.callback(self.process.kill)

    @property
    def log(self):
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def logs(self, text):
        until(lambda: text in self.log)

    def wait_for(self, condition, seconds=40):
        """Fails at once if the process ends."""
        until(lambda: self.process.poll() is not None or condition(), seconds)
        assert self.process.poll() is None, f"{self.command[-1]} has exited:\n{self.log[-2000:]}"

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0, f"exit status {self.process.returncode}"

    def kill(self):
        self.process.kill()
        self.process.wait()


def start_redis(*flags, port=None, **options):
    """Returns the port of a redis-server that answers."""
    port = port or free_port()
    server = Process(["--port", port, "--bind", "127.0.0.1", "--save", "", *flags], f"log{port}", ["redis-server"], **options)
    server.wait_for(lambda: Client(port)("PING") == b"PONG")
    return port


class Node(Process):
    """A plain node has a2's own defaults. Any other has a TLS port, DEBUG, two threads and a small backlog."""

    def __init__(self, flags="", number=1, peer_port=None, is_plain=False, prefix="data", patience_seconds=40, **options):
        self.number = number
        self.patience_seconds = patience_seconds
        self.port = free_port()
        self.peer_port = peer_port or free_port()
        self.directory = f"{prefix}{number}"
        line = f"serve --node-id {number} --bind 127.0.0.1 --port {self.port} --peer-port {self.peer_port}"
        if "--ephemeral" not in flags.split():
            line += f" --data-dir {self.directory}"
        if not is_plain:
            self.tls_port = free_port()
            line += f""" --threads 2 --enable-debug-command yes --window-bytes 1mb --tls-port {self.tls_port}
                --tls-cert-file certificates/localhost.crt --tls-key-file certificates/localhost.key"""
        super().__init__(f"{line} {flags}".split(), f"log{number}", **options)

    def start(self, seconds=None):
        super().start()
        self.wait_for(lambda: "serving" in self.log, seconds or self.patience_seconds)
        self.call = Client(self.port)

    def user(self, name):
        client = Client(self.port)
        until(lambda: client(f"AUTH {name} pass") == b"OK")
        return client


def info(node, section="everything"):
    return dict(line.split(":", 1) for line in node.call("INFO " + section).decode().splitlines() if ":" in line)


class Cluster:
    """Nodes with the numbers 1 to `count`. In `flags`, {number} stands for a node's own. `options` go to `make_node`.

    `peers` says which addresses a node gets: that of the "first" node, those of "all", or those of the "earlier" ones.
    With "earlier", each node is ready before the next one starts."""

    def __init__(self, count, flags, peers="first", make_node=Node, **options):
        self.flags = flags
        self.peers = peers
        self.make_node = make_node
        self.options = options
        self.nodes = []
        self.last_number = 0
        self.founding_ports = [free_port() for _ in range(count)]
        for port in self.founding_ports:
            self.add(peer_port=port)

    def add(self, number=None, flags="", peer_port=None):
        peer_port = peer_port or free_port()
        self.last_number += number is None
        number = number or self.last_number
        earlier = [node.peer_port for node in self.nodes]
        known = {"first": earlier[:1], "earlier": earlier, "all": self.founding_ports}[self.peers]
        peers = " ".join(f"--peer 127.0.0.1:{port}" for port in known)
        node = self.make_node(f"{self.flags.format(number=number)} {peers} {flags}", number, peer_port, **self.options)
        node.peer_port = peer_port
        self.nodes.append(node)
        if self.peers == "earlier":
            until(lambda: node.call("A2.READY") == b"OK")
        return node


def trusting():
    context = ssl.create_default_context(cafile="certificates/ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def run(functions, name=None):
    with tempfile.TemporaryDirectory() as directory, cleanup:
        os.chdir(directory)
        os.umask(0o022)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        for line in "certificates authority", "certificates server localhost 127.0.0.1":
            made = a2(line)
            assert made.returncode == 0, made
        try:
            functions[name or sys.argv[2]]()
        except BaseException as error:
            # The gate shows only the first lines of a failure.
            print(repr(error), *(f"{frame.name}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)))
            for path in sorted(path for path in os.listdir() if path.startswith("log")):
                print(path, open(path).read()[-2000:])
            sys.stdout.flush()
            raise
