"""One fixture with every type and system record, on CRDT or spread keys and on strong ones, passes through every export.

A debug build keeps all values in the tier. In any other the fixture stays in memory."""
import contextlib, os, subprocess

from backups import await_backup, moment
from fleet import tool
from moving import Move, Redis
from nodes import Client, Node, a2, info, run, until

FAR = 4_000_000_000
LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"
# The writes, and the read that shows the result.
CLASSIC = [
    (["SET K:string text"], "GET K:string"),
    (["INCRBY K:counter 7", f"EXPIREAT K:counter {FAR}"], "GET K:counter"),
    (["SETBIT K:bits 900 1"], "GET K:bits"),
    (["PFADD K:log a b c"], "PFCOUNT K:log"),
    (["HSET K:hash a 1 b 2", f"EXPIREAT K:hash {FAR}"], "HMGET K:hash a b"),
    (["SADD K:set " + " ".join(f"m{number}" for number in range(700))], "SORT_RO K:set ALPHA"),
    (["RPUSH K:list a b a", "LPUSH K:list c"], "LRANGE K:list 0 -1"),
    (["ZADD K:scores 1.5 a -2 b"], "ZRANGE K:scores 0 -1 WITHSCORES"),
    (["XADD K:stream 1-1 f a", "XADD K:stream 2-1 f b"], "XRANGE K:stream - +"),
    (["XGROUP CREATE K:stream g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS K:stream >"], "XPENDING K:stream g"),
    ([], "EXPIRETIME K:counter"), ([], "EXPIRETIME K:hash"),
]
# Debian's Redis lacks these.
MODERN = [
    (["HSET K:fields a 1 b 2", f"HEXPIREAT K:fields {FAR} FIELDS 1 a"], "HEXPIRETIME K:fields FIELDS 2 a b"),
    (['JSON.SET K:document $ {"n":1,"list":[1.5,null]}', "JSON.NUMINCRBY K:document $.n 2"], "JSON.GET K:document"),
]
PREFIXES = "plain:", "strong:", "converted:"
RECORDS = {
    "keyspaces": lambda call: call("A2.KEYSPACE OF strong:") == b"strong",
    "scripts": lambda call: call("SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db") == [1],
    "libraries": lambda call: len(call("FUNCTION LIST")) == 1,
    "indexes": lambda call: call("FT._LIST") == [b"hashes"],
    "aliases": lambda call: not isinstance(call("FT.SEARCH current * LIMIT 0 0"), str),
    "dictionaries": lambda call: call("FT.DICTDUMP slang") == [b"brb", b"lol"],
    "users": lambda call: b"shop" in call("ACL USERS"),
    "settings": lambda call: "config:hz" in str(call("A2.RECORDS GET")),
}


def perform(call, *lines):
    for line in lines:
        assert not isinstance(reply := call(line), str), (line, reply)


def answers(call, kinds=CLASSIC + MODERN):
    reads = [read.replace("K:", prefix) for prefix in PREFIXES for _, read in kinds]
    return {read: call(read) for read in reads + ["GET quota"]}


class Fixture:
    def __init__(self, count, flags):
        self.redis = Redis()
        flags += " --tier-dir tier{number} --tier-size 64mb --maxmemory 1gb --backup-log-seconds 1"
        self.move = Move(self.redis.address, count, flags, variables={"TIER_SPILLS_ALL": "1"})
        self.move("--yes")
        self.node = self.move.nodes[0]
        self.call = call = self.node.call
        self.address = f"127.0.0.1:{self.node.port}"
        self.targets = 10
        until(lambda: call("A2.KEYSPACE CREATE strong PREFIX strong:") == b"OK")
        perform(call, *(line.replace("K:", prefix) for prefix in PREFIXES for lines, _ in CLASSIC + MODERN for line in lines))
        assert call("FUNCTION LOAD", LIBRARY) == b"shop" and len(call("SCRIPT LOAD", "return 1")) == 40
        perform(call, "QUOTASET quota 900 0", "DECRBY quota 5", "FT.CREATE hashes PREFIX 1 plain: SCHEMA a NUMERIC",
                "FT.ALIASADD current hashes", "FT.DICTADD slang lol brb", "ACL SETUSER shop on >pass ~* +@all")
        tool(f"cluster config set hz 20 --node {self.address}")
        until(lambda: call("GET quota") == b"895")
        self.expected = answers(call)

    def blocking_loads(self):
        return [info(node)["a2_tier_blocking_loads"] for node in self.move.nodes]

    def target(self, flags=""):
        self.targets += 1
        return Node(flags, self.targets)

    @contextlib.contextmanager
    def export(self, name, *records, kinds=CLASSIC + MODERN):
        """The body appends the client of the server that has the result."""
        results, before = [], self.blocking_loads()
        yield results
        assert self.blocking_loads() == before, (name, before, self.blocking_loads())
        found = answers(results[0], kinds)
        assert not (wrong := {read: reply for read, reply in found.items() if reply != self.expected[read]}), (name, wrong)
        carried = [record for record, is_there in RECORDS.items() if is_there(results[0])]
        assert set(carried) == set(records), (name, carried)

    def check_conversions(self):
        for line in "ADOPT converted PREFIX converted:", "RELEASE converted":
            with self.export(line, *RECORDS) as results:
                until(lambda: self.call("A2.KEYSPACE " + line) == b"OK", pause_seconds=0.5)
                results.append(self.call)

    def check_replica(self):
        with self.export("replica", "libraries") as results:
            results.append(self.target().call)
            assert results[0](f"REPLICAOF 127.0.0.1 {self.node.port}") == b"OK"
            until(lambda: all(results[0](f"HEXPIRETIME {prefix}fields FIELDS 1 a") == [FAR] for prefix in PREFIXES))

    def check_files(self):
        with self.export("restore", "scripts", "libraries", "indexes", "aliases", "dictionaries") as results:
            tool(f"snapshot save --node {self.address} --cluster -o all.a2s")
            tool(f"snapshot restore all.a2s --into :{(target := self.target()).port} --as-new-writes")
            results.append(target.call)
        with self.export("resp", "scripts", "libraries", "indexes", "aliases", "dictionaries") as results:
            tool("snapshot convert all.a2s --format resp -o all.resp")
            with open("all.resp") as commands:
                subprocess.run(["redis-cli", "-p", str((target := self.target()).port), "--pipe"], stdin=commands, check=True,
                               stdout=subprocess.DEVNULL)
            results.append(target.call)
        with self.export("rdb", "libraries") as results:
            tool("snapshot export-rdb all.a2s --rdb-version 12 -o all.rdb")
            tool(f"snapshot import-rdb all.rdb --into :{(target := self.target()).port}")
            results.append(target.call)
        with self.export("directory", *(set(RECORDS) - {"settings"})) as results:
            tool(f"snapshot restore all.a2s --data-dir data{self.targets + 1} --node-id {self.targets + 1} --as-new-writes")
            results.append(self.target().call)
            until(lambda: results[0]("EXISTS strong:") == 0)

    def check_backup(self):
        with self.export("backup", *(set(RECORDS) - {"settings"})) as results:
            os.mkdir(store := os.path.abspath("store"))
            tool(f"backup schedule {store} --node {self.address} --unencrypted")
            await_backup(store)
            tool(f"backup restore {store} --into :{(target := self.target()).port}")
            results.append(target.call)

    def check_undo(self):
        before = moment()
        assert self.call("FT.DICTDEL slang lol") == 1 and self.call("FLUSHALL") == b"OK"
        with self.export("undo", *RECORDS) as results:
            # A deleted budget returns only once all members have given up their shares.
            until(lambda: a2(f"undo {before} --yes --node {self.address}").returncode == 0, pause_seconds=0.5)
            results.append(self.call)

    def check_way_back(self):
        perform(self.call, "DEL " + " ".join(prefix + name for prefix in PREFIXES for name in ("fields", "document")))
        self.redis.client.connection_pool.disconnect()
        with self.export("way back", "libraries", kinds=CLASSIC) as results:
            # This server has no search module.
            assert "a search index" in self.move("--back --accept-losses")
            results.append(Client(self.redis.port))


def whole():
    fixture = Fixture(1, "")
    for check in "conversions", "replica", "files", "backup", "undo", "way_back":
        getattr(fixture, "check_" + check)()


def spread():
    """A node of a spread cluster serves no Redis replica."""
    fixture = Fixture(3, "--copies 2")
    for check in "conversions", "files", "backup", "undo", "way_back":
        getattr(fixture, "check_" + check)()


if __name__ == "__main__":
    run(globals())
