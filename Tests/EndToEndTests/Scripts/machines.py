"""Machines for `a2 cluster`: each is a directory with its own configuration, data and ports, on loopback."""
import contextlib, os, re, signal, subprocess
from nodes import BINARY, cleanup, free_port, until

machines = {}


def is_running(process):
    try:
        return open(f"/proc/{process}/stat").read().rpartition(") ")[2][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


class Machine:
    def __init__(self, name):
        self.name, self.root, self.port = name, os.path.abspath(name), free_port()
        os.makedirs(self.root + "/bin")
        os.symlink(BINARY, self.root + "/bin/a2")
        self.environment = {key: value for key, value in os.environ.items() if not re.match("A2_|REDISCLI_|XDG_", key)}
        self.environment.update(
            PATH=f"{self.root}/bin:{os.environ['PATH']}", HOME=self.root, XDG_CONFIG_HOME=self.root + "/.config",
            XDG_DATA_HOME=self.root + "/state", A2_TLS_PORT=str(self.port), A2_PEER_PORT=str(free_port()),
            A2_BIND="127.0.0.1", A2_THREADS="1", A2_WINDOW_BYTES="1mb", A2_LOG_SEGMENT_BYTES="1mb",
            A2_HTTP=f"127.0.0.1:{free_port()}", A2_ENABLE_DEBUG_COMMAND="local", A2_CONSOLE_HISTORY="")
        self.files, self.state = self.root + "/.config/a2", self.root + "/state/a2"
        cleanup.callback(self.kill)

    def local(self, text):
        return text.replace("/etc/a2", self.files).replace("/var/lib/a2", self.state)

    def run(self, line):
        """The exit status, and both streams."""
        done = subprocess.run(["sh", "-c", line], cwd=self.root, env=self.environment, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=100)
        return done.returncode, done.stdout

    def __call__(self, line, status=0):
        found, output = self.run(line)
        assert found == status, f"{self.name}$ {line}: status {found}\n{output}"
        return output.strip()

    def processes(self):
        """Those that were started on this machine and have outlived their command."""
        found = []
        for process in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{process}/cwd") == self.root and is_running(process):
                    found.append(int(process))
        return found

    def kill(self):
        for process in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        until(lambda: not self.processes())


def machine(name):
    if name not in machines:
        machines[name] = Machine(name)
    return machines[name]


def cluster(*names):
    first = machine(names[0])
    first(f"a2 cluster init --region {names[0]} --address 127.0.0.1")
    for name in names[1:]:
        machine(name)(first(f"a2 cluster add {name} --quiet"))
    first("a2 cluster status --wait 60s")
    return [machine(name) for name in names]


def set_links(name, state):
    for other in machines.values():
        if other.name != name and other.processes():
            machine(name)(f"a2 console A2.LINK {other.name} {state}")
