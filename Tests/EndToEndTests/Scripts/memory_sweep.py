"""Runs every command on large keys, and watches the memory from outside: memory_sweep.py BINARY granted|full [COMMAND...].

The calls are derived from COMMAND DOCS, so a new command is included by itself. The kernel's peak of the resident
memory is the truth, and what the node says that it has granted is the claim."""
import contextlib, json, os, pathlib, re, socket, sys
from nodes import Cluster, Node, info, run, until, write

ELEMENTS = int(os.environ.get("ELEMENTS", 300_000))
# Empty for all commands.
SELECTED = sys.argv[3:]
# Allocators take memory in pieces of 2 MB, and a command needs no grant for its first 4 MB.
SLACK_MB = 12
FLAGS = "--snapshot-after-bytes 1000gb --window-bytes 4mb --enable-debug-command yes"
TYPES = ["string", "set", "hash", "list", "zset", "geo", "stream", "array", "object"]
# The commands of any other group get every type.
GROUP_TYPES = {
    "string": ["string"], "bitmap": ["string"], "hash": ["hash"], "list": ["list"], "set": ["set"], "sorted-set": ["zset", "set"],
    "geo": ["geo"], "stream": ["stream"], "json": ["array", "object"], "scripting": ["set"], "quota": ["string"]}
TEMPLATES = 9

LEFT_OUT = {
    "ends the connection, or changes its protocol": "quit monitor sync psync replconf client subscribe psubscribe ssubscribe multi",
    "ends or reconfigures the node": "shutdown debug a2.debug config acl replicaof slaveof",
    "changes the cluster": "a2.leave a2.expel a2.link a2.retire a2.init a2.upgrade a2.migration a2.keyspace a2.invite",
    "removes the keys or the index that the others use": "flushall flushdb swapdb ft.dropindex ft.alter ft.config",
    "waits for something that never happens": "wait waitaof a2.await a2.sync",
}

# A call takes the same column from each row. The last column repeats an argument as often as a key has elements.
VALUES = {
    "start min": [0, "-inf", "-", 0], "stop end max": [-1, "+inf", "+", -1],
    # A command that removes all elements takes a shortcut.
    "count limit len num-matches rows": [ELEMENTS - 1000] * 3 + [-ELEMENTS],
    "offset index cursor threshold min-idle-time timeout-ms": [0], "timeout": [1], "seconds milliseconds ttl": [10**7],
    "unix-time-seconds": [4 * 10**9], "unix-time-milliseconds": [4 * 10**12], "db destination-db": [1],
    "id last-id": ["0", ">", "$", "{}-1"], "group": ["group"], "consumer": ["consumer", "other"],
    "path": ["$", "$[*]", "$..*", "$.*"], "value": [1, 1, '"v"', 1], "element pivot": ["same"], "pattern query": ["*"],
    "member field": ["m1", "m1", "m1", "new{}"], "longitude latitude": [10], "radius width height": [10**6], "unit": ["km"],
    "script": ["return redis.call('SMEMBERS', KEYS[1])"], "host": ["127.0.0.1"],
}
VALUES = {name: values for names, values in VALUES.items() for name in names.split()}
DESTINATIONS = "destination dst destkey newkey".split()


def fields(pairs):
    return {name.decode(): value for name, value in zip(pairs[::2], pairs[1::2])}


class Call:
    """One way to fill in a command's syntax. `choice` is the one optional part or alternative that it takes."""

    def __init__(self, name, syntax, key_type, column, choice):
        self.name, self.key_type, self.column, self.choice = name, key_type, column, choice
        self.syntax = syntax

    def words(self, repeats):
        self.key_count, self.repeats = 0, repeats if self.column == 3 else 2
        return [*self.name.split("|"), *(word for argument in self.syntax for word in self.fill(argument, 1))]

    def fill(self, argument, number, is_often=False):
        if b"optional" in argument["flags"] and self.choice not in argument["choices"]:
            return []
        words = [argument["token"].decode()] if "token" in argument else []
        if b"multiple" not in argument["flags"]:
            return words + self.value(argument, number, is_often)
        repeated = [word for number in range(1, 1 + self.repeats) for word in self.value(argument, number, self.column == 3)]
        return words + repeated

    def value(self, argument, number, is_often=False):
        name, kind, parts = argument["name"].decode(), argument["type"], argument["parts"]
        if kind == b"oneof":
            return self.fill(next((part for part in parts if self.choice in part["choices"]), parts[0]), number)
        if kind in (b"block", b"pure-token"):
            return [word for part in parts for word in self.fill(part, number, is_often)]
        if name in DESTINATIONS or argument.get("token", b"").startswith(b"STORE"):
            return ["result"]
        if kind == b"key" and is_often:
            return [f"small{number}"]
        if kind == b"key":
            self.key_count += 1
            return [f"{self.key_type}{self.key_count}"]
        if name.startswith("num") and name[3:] in ("keys", "fields", "ids"):
            return [self.repeats]
        values = ["documents"] if name == "index" and self.name.startswith("ft.") else VALUES.get(name, [1])
        return [str(values[self.column % len(values)]).format(number)]


class WrittenCall:
    """A call that cannot be derived from the syntax."""
    key_count = 1

    def __init__(self, key_type, line):
        self.name, self.key_type, self.line = line.split()[0], key_type, line

    def words(self, repeats):
        return [word.replace("~", " ") for word in self.line.split()]


WRITTEN_CALLS = [
    *(WrittenCall(key_type, "restore result 0 DUMP") for key_type in TYPES if key_type != "stream"),
    WrittenCall("list", "ltrim list1 0 9"), WrittenCall("zset", "zremrangebyrank zset1 10 -1"),
    WrittenCall("zset", "zremrangebylex zset1 [m1 +"), WrittenCall("geo", "zremrangebyscore geo1 -inf +inf"),
    WrittenCall("array", "json.arrtrim array1 $ 0 9"), WrittenCall("stream", "xtrim stream1 MAXLEN 10"),
    WrittenCall("stream", "xadd stream1 MAXLEN 0 * f v"), WrittenCall("string", "ft.tagvals documents t"),
    WrittenCall("string", "ft.aggregate documents * LOAD * GROUPBY 1 @t REDUCE COUNT 0"),
    WrittenCall("set", f"eval for~n~=~1,{ELEMENTS}~do~redis.call('SADD',KEYS[1],n)~end 1 result"),
]


def request(call, node):
    return [node.call("DUMP", f"{call.key_type}1") if word == "DUMP" else word for word in call.words(ELEMENTS // 4)]


def parse(argument, path):
    argument = {"flags": [], **fields(argument)}
    argument["parts"] = [parse(part, (*path, index)) for index, part in enumerate(argument.get("arguments", []))]
    argument["choices"] = {path}.union(*(part["choices"] for part in argument["parts"]))
    return argument


def all_calls(docs):
    left_out = " ".join(LEFT_OUT.values()).split()
    for name, page in fields(docs).items():
        page = fields(page)
        if name in left_out or SELECTED and name.split("|")[0] not in SELECTED:
            continue
        yield from all_calls(page.get("subcommands", []))
        types = GROUP_TYPES.get(page["group"].decode(), TYPES)
        syntax = [parse(argument, (index,)) for index, argument in enumerate(page.get("arguments", []))]
        for choice in [None, *sorted(set().union(*(argument["choices"] for argument in syntax)))]:
            yield from (Call(name, syntax, key_type, column, choice) for key_type in types for column in range(4))


def packed(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def ask(node, *commands):
    """Returns the start of the replies, which are too large to parse. It is empty if the node has closed the connection."""
    node.transferred_bytes = 0
    with socket.create_connection(("127.0.0.1", node.port), 120) as wire, contextlib.suppress(ConnectionError):
        wire.sendall(requests := b"".join(map(packed, [*commands, ["ECHO", "the end"]])))
        node.transferred_bytes += len(requests)
        start = tail = b""
        while part := wire.recv(1 << 20):
            node.transferred_bytes += len(part)
            start, tail = (start + part[:100])[:100], (tail + part)[-9:]
            if tail == b"the end\r\n":
                return start
    return b""


def load(node, count):
    def chunks(head, words):
        return ([*head, *(word for n in range(first, min(first + 1000, count)) for word in words(n))] for first in range(0, count, 1000))

    ask(node, ["FLUSHALL"], ["FT.CREATE", "documents", "PREFIX", 1, "doc:", "SCHEMA", "n", "NUMERIC", "SORTABLE", "t", "TAG"])
    for first in range(0, count // 4, 5000):
        ask(node, *(["HSET", f"doc:{n}", "n", n, "t", f"t{n}"] for n in range(first, min(first + 5000, count // 4))))
    commands = [["SETRANGE", "string", 60 * count, "s"], ["JSON.SET", "array", "$", json.dumps(list(range(count)))],
                ["JSON.SET", "object", "$", json.dumps({f"m{n}": n for n in range(count)})],
                *chunks(["SADD", "set"], lambda n: [f"m{n}"]), *chunks(["HSET", "hash"], lambda n: [f"m{n}", n]),
                *chunks(["RPUSH", "list"], lambda n: ["same" if n % 2 else n]), *chunks(["ZADD", "zset"], lambda n: [0, f"m{n}"]),
                *chunks(["GEOADD", "geo"], lambda n: [10 + n / 1e6, 10, f"m{n}"]),
                *(["XADD", "stream", f"{n + 1}-1", "f", n] for n in range(count)), ["XGROUP", "CREATE", "stream", "group", 0],
                *[["XREADGROUP", "GROUP", "group", "consumer", "COUNT", count // 20, "STREAMS", "stream", ">"]] * 10]
    for first in range(0, len(commands), 200):
        assert not ask(node, ["SELECT", TEMPLATES], *commands[first:first + 200])[5:].startswith(b"-")


class Keys:
    """The two keys of a type that the next call uses."""

    def __init__(self, node):
        self.node, self.sizes = node, {}

    def size(self, key):
        return self.node.call("MEMORY USAGE", key) or 0

    def renew(self, key_type, count=2, after_any_write=False):
        self.node.call("DEL result 1", *(key for key in self.sizes if key[:-1] != key_type))
        if self.node.call("EXISTS small1"):
            self.node.call("DEL", *(f"small{number}" for number in range(1, 1 + (3 if after_any_write else ELEMENTS // 4))))
        ask(self.node, ["SELECT", 1], ["FLUSHDB"])
        for key in [f"{key_type}1", f"{key_type}2"][:max(count, 1)]:
            if after_any_write or not abs(self.size(key) / self.sizes.get(key, -1) - 1) < 0.02:
                # A limit that was just lifted holds until the node next measures itself.
                until(lambda: b":1" in ask(self.node, ["SELECT", TEMPLATES], ["COPY", key_type, key, "DB", 0, "REPLACE"]))
                self.sizes[key] = self.size(key)


def valid_calls(node):
    """Tries them on small keys. Calls of one command with like effects count once."""
    load(node, 40)
    keys, seen, valid, calls = Keys(node), set(), [], list(all_calls(node.call("COMMAND DOCS")))
    writes = [name.decode() for name in node.call("ACL CAT write")]
    for key_type in TYPES:
        keys.renew(key_type, after_any_write=True)
        for call in (call for call in calls if call.key_type == key_type):
            words = call.words(3)
            if repr(words) in seen or "BLOCK" in words:
                continue
            seen.add(repr(words))
            reply = ask(node, words)
            if reply.startswith(b"-"):
                continue
            # Options matter only if they change the size of the reply, or of what is written.
            effect = (call.name, key_type if call.key_count else None, call.column == 3, len(reply) == 100,
                      keys.size("result") // 200, keys.size(f"{key_type}1") // 200)
            if effect not in seen:
                seen.add(effect)
                valid.append(call)
            if call.name in writes:
                keys.renew(key_type, after_any_write=True)
    print(len(valid), "calls of", len({call.name for call in valid}), "commands. No valid call was found for:",
          *sorted({call.name for call in calls} - {call.name for call in valid}), flush=True)
    return valid + [call for call in WRITTEN_CALLS if not SELECTED or call.name in SELECTED]


def status_bytes(node, field):
    return int(re.search(field + r":\s+(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


def brief(words):
    return " ".join(str(word)[:20] for word in words[:10]) + (f" and {len(words) - 10} more" if len(words) > 10 else "")


def granted():
    """The peak of a node and of its peer grows only by what the command was granted."""
    nodes = Cluster(2, FLAGS, peers="earlier", is_plain=True).nodes
    node, keys, faults = nodes[0], Keys(nodes[0]), []
    calls = valid_calls(node)
    load(node, ELEMENTS)
    for call in calls:
        keys.renew(call.key_type, call.key_count)
        words = request(call, node)
        node.call("WAIT 1 0")
        before = []
        for member in nodes:
            member.call("MEMORY PURGE")
            write(f"/proc/{member.process.pid}/clear_refs", "5")
            before.append(status_bytes(member, "VmRSS"))
        claimed = -int(info(node, "memory").get("a2_memory_granted_total", 0))
        reply = ask(node, words, ["WAIT", 1, 0])
        # A snapshot in the background would be charged to a later call.
        until(lambda: str(info(node, "persistence")["rdb_bgsave_in_progress"]) == "0")
        claimed += int(info(node, "memory").get("a2_memory_granted_total", 0))
        # The buffers of a client are counted as its own memory, and double when they grow.
        claimed += 2 * node.transferred_bytes
        # a2-limits(7) names the copy of a string that a snapshot or a digest reads, and the interpreter has its share.
        claimed += (call.name in ("save", "bgsave", "a2.digest")) * 60 * ELEMENTS
        claimed += call.name.startswith("eval") * int(re.search(r"scripts=(\d+)", info(node, "memory")["a2_memory_shares"])[1])
        growth = [status_bytes(member, "VmHWM") - bytes >> 20 for member, bytes in zip(nodes, before)]
        # It also names the copy that a peer may make of a string to merge a change.
        peer_claimed = max(claimed, (call.key_type == "string" and call.key_count > 0) * 60 * ELEMENTS)
        if max(growth) > SLACK_MB // 2:
            line = f"{brief(words)}: {growth[0]} MB, {growth[1]} MB on the peer, {claimed >> 20} MB granted, {reply[:12]}"
            faults += [line] * (max(growth[0] - (claimed >> 20), growth[1] - (peer_claimed >> 20)) > SLACK_MB)
            print(line, flush=True)
    assert not faults, "\n".join(["these took more memory than they were granted:", *faults])


def full():
    """A full node stays within its limit, and a command that it refuses changes nothing."""
    node = Node(FLAGS, is_plain=True)
    keys, calls, refused = Keys(node), valid_calls(node), set()
    load(node, ELEMENTS)
    for call in calls:
        assert node.call("CONFIG SET memory-limit 0 maxmemory 0") == b"OK"
        keys.renew(call.key_type, call.key_count)
        words = request(call, node)
        node.call("MEMORY PURGE")
        used = int(info(node, "memory")["used_memory"]) + (4 << 20)
        # A node refuses a limit that it has passed already.
        limit = max((used * 33 // 32 + (80 << 20)) * 7 // 6, status_bytes(node, "VmRSS") * 8 // 7) + (1 << 20)
        assert (reply := node.call(f"CONFIG SET memory-limit {limit} maxmemory {used}")) == b"OK", reply
        write(f"/proc/{node.process.pid}/clear_refs", "5")
        log_end = info(node, "replication")["master_repl_offset"]
        if ask(node, words).startswith(b"-OOM"):
            refused.add(call.name)
            assert info(node, "replication")["master_repl_offset"] == log_end, f"{brief(words)} has written"
        peak = status_bytes(node, "VmHWM")
        assert peak <= limit, f"{brief(words)}: {peak >> 20} MB under a limit of {limit >> 20} MB"
    print("refused:", *sorted(refused))


if __name__ == "__main__":
    run(globals())
