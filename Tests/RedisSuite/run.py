#!/usr/bin/env python3
"""Runs the Tcl tests of Redis 7.0 against a2: Tests/RedisSuite/run.py A2 [UNIT...]

The first run downloads Debian's source package into .build/redis-suite; A2_REDIS_SOURCE names an unpacked one instead.
Tests/RedisSuite/units.txt lists the units, and the tests that a2 is known to fail. Exits with 1 if another test fails, if a
unit breaks off, or if it passes fewer tests than listed.

With A2_REDIS_STRONG=1 the tests run in a strong database, through a node that is not its owner. Those that get
CROSSKEYSPACE, because they leave that database, are then counted as refused."""
import glob, os, pathlib, re, shutil, signal, subprocess, sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
WORK = ROOT / ".build/redis-suite"
EXCLUDED_TAGS = "-slow -large-memory -needs:debug -needs:repl -needs:save"
IS_STRONG = "A2_REDIS_STRONG" in os.environ
# The settings that apply where a command runs.
OWNER_SETTINGS = "^(maxmemory$|maxmemory-policy|lfu-|stream-node-|slowlog-|latency-)"
# In a strong database each command waits for two disks, and some tests send 100,000 one by one.
UNIT_SECONDS_MAX = 3000 if IS_STRONG else 300


class Unit:
    def __init__(self, name, passed_min):
        self.name, self.passed_min, self.fails, self.skip = name, passed_min, [], []


def read_units():
    units = []
    for line in (ROOT / "Tests/RedisSuite/units.txt").read_text().splitlines():
        kind, _, rest = line.strip().partition(" ")
        if kind == "unit":
            units.append(Unit(rest.split()[0], int(rest.split()[1])))
        elif kind in ("fails", "skip"):
            getattr(units[-1], kind).append(rest)
        elif kind == "strong":
            if IS_STRONG:
                units[-1].skip.append(rest)
                units[-1].passed_min -= 1
        elif kind not in ("", "#"):
            sys.exit(f"error: Tests/RedisSuite/units.txt: unknown line: {line}")
    return units


def download():
    """Asks the machine's own mirrors for sources, with private lists so that its apt settings stay as they are."""
    folder = WORK / "apt"
    for name in "sources", "lists/partial":
        (folder / name).mkdir(parents=True, exist_ok=True)
    for path in map(pathlib.Path, glob.glob("/etc/apt/sources.list") + glob.glob("/etc/apt/sources.list.d/*")):
        text = re.sub(r"(?m)^(Types: *|)deb(?= |$)", r"\1deb-src", path.read_text())
        if "debian" in text:
            (folder / "sources" / path.name).write_text(text)
    settings = [f"Dir::Etc::SourceParts={folder}/sources", "Dir::Etc::SourceList=/dev/null",
                f"Dir::State::Lists={folder}/lists", f"Dir::Cache={folder}", "APT::Sandbox::User=root"]
    apt = ["apt-get", "-qq"] + [f"-o{setting}" for setting in settings]
    subprocess.run(apt + ["update"], cwd=folder)
    subprocess.run(apt + ["--download-only", "source", "redis"], cwd=folder)
    archives = sorted(folder.glob("redis_7.0*.orig.tar.*"))
    if not archives:
        sys.exit("error: apt-get found no source package of Redis 7.0; unpack one and set A2_REDIS_SOURCE")
    subprocess.run(["tar", "xf", archives[-1], "-C", WORK], check=True)


def with_newer_refusals(text):
    """Redis 7.2 changed the wording of ACL refusals, and a2 follows it."""
    text = re.sub(r"(\*NOPERM\*(?:key|channel))s\*", r"\1*", text)
    return re.sub(r"This user (has no permissions .*ACL DRYRUN (\S+))", r"User \2 \1", text)


def adapt_to_owner(tests):
    def replace(name, old, new):
        text = (tests / name).read_text()
        if old not in text:
            sys.exit(f"error: {name} does not contain: {old}")
        (tests / name).write_text(text.replace(old, new))

    with open(tests / "support/redis.tcl", "a") as client:
        client.write((ROOT / "Tests/RedisSuite/owner.tcl").read_text())
    # The starts of the servers that become replicas.
    for name, start in [("scripting", 'tags {"scripting repl external:skip"}'),
                        ("functions", 'tags {"scripting repl external:skip"}'),
                        ("pubsubshard", "}\n\nstart_server {"),
                        ("bitfield", '{"repl external:skip"}} {\n    start_server {')]:
        replace(f"unit/{name}.tcl", start, start + " overrides {dbfilename replica.rdb} ")
    # CLIENT LIST would overtake the other clients' reads, which go to the owner. This one follows them.
    replace("unit/client-eviction.tcl", "exec kill -SIGCONT $server_pid\n", "exec kill -SIGCONT $server_pid; r exists k\n")


def prepare():
    """A fresh copy of the tests, with the adapter in the place of redis-server."""
    source = os.environ.get("A2_REDIS_SOURCE")
    if not source and not list(WORK.glob("redis-7*/runtest")):
        download()
    source = pathlib.Path(source or sorted(WORK.glob("redis-7*"))[-1])
    tree = WORK / "tree"
    shutil.rmtree(tree, ignore_errors=True)
    shutil.copytree(source / "tests", tree / "tests")
    for name in "acl", "acl-v2", "scripting":
        path = tree / f"tests/unit/{name}.tcl"
        # a2 has no debugger for scripts, and an error outside a test would end the unit.
        path.write_text(re.sub(r"(?m)^( *)(r script debug \w+)$", r"\1catch {\2}", with_newer_refusals(path.read_text())))
    if IS_STRONG:
        adapt_to_owner(tree / "tests")
    (tree / "src").mkdir()
    (tree / "src/redis-server").symlink_to(ROOT / "Tests/RedisSuite/adapter.py")
    for name in "tclsh", "redis-cli", "redis-benchmark":
        (tree / "src" / name).symlink_to(shutil.which(name) or sys.exit(f"error: no {name}; run .ci/setup nightly"))
    return tree


def run_tcl(unit, tree, log):
    (tree / "skipped").write_text("".join(name + "\n" for name in unit.skip))
    # Ports below those that the kernel hands out.
    command = ["src/tclsh", "tests/test_helper.tcl", "--single", f"unit/{unit.name}", "--clients", "1", "--durable",
               "--ignore-encoding", "--tags", EXCLUDED_TAGS, "--skipfile", "skipped", "--baseport", "21000"]
    with open(log, "w") as output:
        process = subprocess.Popen(
            command, cwd=tree, stdin=subprocess.DEVNULL, stdout=output, stderr=output, preexec_fn=os.setpgrp)
    try:
        process.wait(UNIT_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        pass
    finally:
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        process.wait()


def check(unit, tree):
    """Prints the unit's result and returns whether it is as listed."""
    log = WORK / (unit.name.replace("/", "-") + ".log")
    run_tcl(unit, tree, log)
    text = log.read_text(errors="replace")
    passed = len(re.findall(r"(?m)^\[ok\]: (?!Check for memory leaks)", text))
    failed = re.findall(r"(?m)^\[err\]: (.*?)(?: in tests/\S+)?$", text)
    refused = []
    if IS_STRONG:
        reports = re.findall(r"(?ms)^\[err\]: ([^\n]*?)(?: in tests/\S+)?$(.*?)(?=^\[[\w/ ]+\]: |\Z)", text)
        refused = [name for name, report in reports if "CROSSKEYSPACE" in report]
        failed = [name for name in failed if name not in refused]
    problems = [f"fails: {name}" for name in failed if name not in unit.fails]
    problems += [f"exception: {line}" for line in re.findall(r"(?m)^\[exception\]: (.*)", text)]
    if "[1/1 done]" not in text:
        problems.append("broke off")
    if passed + len(refused) < unit.passed_min:
        problems.append(f"passed fewer than {unit.passed_min} tests")
    print(f"{unit.name:22} {passed:4} passed {len(failed):3} failed {len(unit.skip):3} skipped"
          + (f" {len(refused):3} refused" if IS_STRONG else ""), flush=True)
    for problem in problems:
        print(f"error: {unit.name}: {problem[:300]} (see {log.name})", flush=True)
    return not problems


def main():
    if len(sys.argv) < 2 or not os.access(sys.argv[1], os.X_OK):
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ.update(A2_BINARY=os.path.abspath(sys.argv[1]), LC_ALL="C.UTF-8", TERM="dumb",
                      A2_REDIS_OWNER_SETTINGS=OWNER_SETTINGS)
    units = {unit.name: unit for unit in read_units()}
    for name in set(sys.argv[2:]) - set(units):
        sys.exit(f"error: Tests/RedisSuite/units.txt has no unit {name}")
    WORK.mkdir(parents=True, exist_ok=True)
    tree = prepare()
    results = [check(units[name], tree) for name in sys.argv[2:] or units]
    print(f"{sum(results)} of {len(results)} units are as listed; logs are in {WORK.relative_to(ROOT)}")
    sys.exit(0 if all(results) else 1)


main()
