"""Real nodes with certificates in a temporary directory, for scripts that are called with BINARY and the name of a function."""
import contextlib, os, signal, socket, ssl, subprocess, sys, tempfile, time, traceback
import redis

BINARY = os.path.abspath(sys.argv[1])
SHIMS = os.path.abspath(os.path.join(__file__, "../../Shims"))
cleanup = contextlib.ExitStack()


def a2(line):
    return subprocess.run([BINARY, *line.split()], capture_output=True, text=True, timeout=50)


def free_port():
    """The socket stays bound without listening, so that no other test gets its port."""
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


def write(name, text):
    with open(name, "w") as file:
        file.write(text)
    return name


def until(condition):
    end = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < end, "not within 40 seconds"
        time.sleep(0.01)


def pause(process):
    """SIGSTOP is asynchronous: threads that are running may answer until the whole process has stopped."""
    process.send_signal(signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)


def stall_disk(variable):
    """Nodes that start after this call stall while the file `still` exists. still_disk.c lists the variables."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", "still.so", os.path.join(SHIMS, "still_disk.c"), "-ldl"], check=True)
    os.environ.update({"LD_PRELOAD": os.path.abspath("still.so"), variable: "still"})


class Client:
    """Never connects again, and returns errors as texts."""

    def __init__(self, port, tls=False, **options):
        kind = redis.SSLConnection if tls else redis.Connection
        if tls:
            options["ssl_ca_certs"] = "certificates/ca.crt"
        self.wire = kind(host="127.0.0.1", port=port, socket_timeout=40, **options)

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


class Node:
    command = [BINARY]

    def __init__(self, flags="", number=1):
        self.port, self.tls_port, self.peer_port, self.number = free_port(), free_port(), free_port(), number
        self.flags = f"""serve --node-id {number} --data-dir data{number} --threads 2 --bind 127.0.0.1 --port {self.port}
            --tls-port {self.tls_port} --peer-port {self.peer_port} --enable-debug-command yes --window-bytes 1mb
            --tls-cert-file certificates/localhost.crt --tls-key-file certificates/localhost.key {flags}""".split()
        self.start()

    def start(self):
        with open(f"log{self.number}", "w") as log:
            self.process = cleanup.enter_context(subprocess.Popen([*self.command, *self.flags], stdout=log, stderr=log))
        cleanup.callback(self.process.kill)
        self.logs("serving")
        self.call = Client(self.port)

    def logs(self, text):
        until(lambda: text in open(f"log{self.number}").read())

    def user(self, name):
        client = Client(self.port)
        until(lambda: client(f"AUTH {name} pass") == b"OK")
        return client


def trusting():
    context = ssl.create_default_context(cafile="certificates/ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def run(functions):
    with tempfile.TemporaryDirectory() as directory, cleanup:
        os.chdir(directory)
        os.umask(0o022)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        for line in "certificates authority", "certificates server localhost 127.0.0.1":
            made = a2(line)
            assert made.returncode == 0, made
        try:
            functions[sys.argv[2]]()
        except BaseException as error:
            # The gate shows only the first lines of a failure.
            print(repr(error), *(f"{frame.name}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)))
            for name in sorted(name for name in os.listdir() if name.startswith("log")):
                print(name, open(name).read()[-2000:])
            sys.stdout.flush()
            raise
