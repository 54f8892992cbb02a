"""Search indexes on real nodes: indexes.py BINARY NAME."""
import struct
from nodes import Cluster, a2, info, run, start_redis, until

CREATE = "FT.CREATE i PREFIX 1 d: SCHEMA t TEXT g TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
COUNT = 60


def key(number):
    return b"d:%s%d" % (b"strong:" if number % 3 == 0 else b"", number)


def fill(node):
    for number in range(COUNT):
        fields = ["t", "odd words" if number % 2 else "even word", "g", number % 2, "n", number, "v", struct.pack("<f", number)]
        until(lambda: isinstance(node.call("HSET", key(number), *fields), int))


def is_complete(node):
    """An error may pass, but an answer has to be whole."""
    expected = {
        ("FT.SEARCH i word NOCONTENT SORTBY n DESC LIMIT 1 3",): [COUNT, key(58), key(57), key(56)],
        ("FT.SEARCH i", "@g:{1}=>[KNN 2 @v $b AS d]", *"RETURN 1 d DIALECT 2 PARAMS 2 b".split(), struct.pack("<f", 3.5)):
            [2, key(3), [b"d", b"0.25"], key(5), [b"d", b"2.25"]],
        ("FT.AGGREGATE i * GROUPBY 1 @g REDUCE SUM 1 @n AS s SORTBY 1 @s",): [2, [b"g", b"0", b"s", b"870"], [b"g", b"1", b"s", b"900"]],
        ("FT.SPELLCHECK i evem|odd",): [[b"TERM", b"evem", [[b"0.5", b"even"]]]],
    }
    for request, answer in expected.items():
        reply = node.call(*request)
        if isinstance(reply, str):
            return False
        assert reply == answer, (request, reply)
    reply = node.call("FT.INFO i")
    return isinstance(reply, list) and reply[reply.index(b"num_docs") + 1] == COUNT


def restart():
    """Definitions come back from the log, from a snapshot, and with the state that a new member gets."""
    cluster = Cluster(1, "--fsync always", peers="earlier")
    first = cluster.nodes[0]
    assert first.call(CREATE) == b"OK"
    fill(first)
    for saves in (False, True):
        assert not saves or first.call("SAVE") == b"OK"
        first.kill()
        first.start()
        until(lambda: is_complete(first))
    second = cluster.add()
    until(lambda: second.call("DBSIZE") == COUNT and is_complete(second))
    until(lambda: second.call("FLUSHALL") == b"OK")
    until(lambda: first.call("FT._LIST") == [])


def parts():
    """A query merges the findings of a strong keyspace, at first with those of one node, and then of two homes."""
    cluster = Cluster(1, "--fsync always --copies 1", peers="earlier")
    first = cluster.nodes[0]
    until(lambda: first.call("A2.KEYSPACE CREATE s PREFIX d:strong:") == b"OK")
    fill(first)
    assert first.call(CREATE) == b"OK"
    until(lambda: is_complete(first))
    assert isinstance(first.call("EVAL", "return redis.call('FT.SEARCH', 'i', '*')", 0), str)
    second = cluster.add()

    def is_spread(node):
        placement = info(node, "placement")
        is_settled = placement["a2_plan_pending"] == placement["a2_moves"] == "0"
        return is_complete(first) and placement["a2_spread"] == "1" and is_settled

    until(lambda: all(is_spread(node) for node in cluster.nodes))
    until(lambda: is_complete(second) and int(info(second)["a2_forwarded_requests"]) > 0)
    rows, cursor = second.call("FT.AGGREGATE i * WITHCURSOR COUNT 50")
    assert (len(rows), len(second.call("FT.CURSOR READ i", cursor)[0])) == (51, 11)
    assert second.call("ACL SETUSER few on >pass +@all ~d:1*") == b"OK"
    assert "permissions" in second.user("few")("FT.SEARCH i *")
    assert second.call("FT.SEARCH none *") == "none: no such index"
    assert second.call("FT.DROPINDEX i DD") == b"OK"
    assert [node.call("FT._LIST") for node in cluster.nodes] == [[], []]
    until(lambda: first.call("KEYS *") == [])
    assert first.call(CREATE) == b"OK"
    second.kill()
    assert isinstance(first.call("FT.SEARCH i *"), str)


def followers():
    """A follower's index, which a new owner continues to use, has the writes that change a single field."""
    nodes = Cluster(3, "", peers="earlier").nodes
    until(lambda: nodes[0].call("A2.KEYSPACE CREATE s PREFIX d:") == b"OK" or nodes[0].call("A2.KEYSPACE OF d:") == b"s")
    until(lambda: all(b"spare_nodes=1" in node.call("INFO strong") for node in nodes))
    assert nodes[0].call(CREATE) == b"OK"
    for node in nodes:
        assert node.call("A2.READ LOCAL") == b"OK"
    for number, line in enumerate(["HSET d:1 g a n 0", "HSET d:1 n 1", "HINCRBY d:1 n 1"]):
        assert isinstance(reply := nodes[0].call(line), int), reply
        for node in nodes:
            until(lambda: node.call("FT.SEARCH i", f"@n:[{number} {number}]", "NOCONTENT") == [1, b"d:1"])


def recovery():
    """Undo and the restore of a snapshot bring back the definitions that a flush has removed."""
    node = Cluster(1, "--fsync always", peers="earlier").nodes[0]
    assert node.call(CREATE) == node.call("FT.ALIASADD other i") == b"OK"
    fill(node)
    assert (done := a2(f"snapshot save --node :{node.port} -o saved.a2s")).returncode == 0, done
    for line in "undo flush --yes --node", "snapshot restore saved.a2s --as-new-writes --into":
        assert node.call("FLUSHALL") == b"OK" and node.call("FT._LIST") == []
        assert (done := a2(f"{line} :{node.port}")).returncode == 0, done
        assert is_complete(node) and node.call("FT.SEARCH other * LIMIT 0 0") == [COUNT]
    assert node.call("FT.DROPINDEX i") == b"OK"
    assert "--yes" in (done := a2(f"undo flush --node :{node.port}")).stderr and node.call("FT._LIST") == [], done


def spread_undo():
    """One home may remove the definitions before another has flushed the partition that stores them."""
    nodes = Cluster(3, "--fsync always --copies 2", peers="all").nodes
    until(lambda: all(node.call("A2.READY") == b"OK" for node in nodes))
    first = nodes[0]
    until(lambda: first.call(CREATE) == b"OK")
    fill(first)
    until(lambda: all(node.call("FT.SEARCH i * LIMIT 0 0") == [COUNT] for node in nodes))
    # A dictionary survives the flush, in the same key as the definitions.
    assert first.call("FT.DICTADD words one") == 1
    assert first.call("SET {a2}neighbour 1") == first.call("FLUSHALL") == b"OK"
    assert (done := a2(f"undo flush --yes --node :{first.port}")).returncode == 0, done
    assert first.call("FT._LIST") == [b"i"], done


def forwarded():
    """During a move the source answers queries. This one has no search, which shows where a command has run."""
    source = start_redis()
    node = Cluster(1, "", peers="earlier").nodes[0]
    assert (done := a2(f"migrate redis://127.0.0.1:{source} --into :{node.port} --no-input --strong none --watch 0")).returncode == 0, done
    for line in "FT.SEARCH i *", "FT.AGGREGATE i *", "FT.INFO i", "FT.CURSOR READ i 1":
        assert "unknown command" in (reply := node.call(line)), (line, reply)


run(globals())
