"""JSON documents and streams on real nodes: documents.py BINARY NAME."""
from nodes import Cluster, Node, a2, info, run, until

EDITED = b'{"a":[2,3],"n":3.5,"s":"xy","new":{"b":null}}'


def tool(line):
    ran = a2(line)
    assert ran.returncode == 0, ran
    return ran.stdout


def restored_stream():
    """A restore gives the cells of a stream other names, which diff must not take for a difference."""
    first, second = Cluster(2, "--fsync always", peers="earlier").nodes
    for line in ("XADD events * a 1", "XADD events * a 2", "XGROUP CREATE events g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS events >"):
        second.call(line)
    assert second.call("WAIT 1 0") == 1
    url = f"redis://127.0.0.1:{first.port}"
    tool(f"snapshot save --node :{first.port} -o before.a2s")
    first.call("FLUSHALL")
    tool(f"undo flush --yes --node {url}")
    tool(f"snapshot diff before.a2s {url}")
    assert first.call("XGROUP SETID events g $") == b"OK"
    assert a2(f"snapshot diff before.a2s {url}").returncode == 1


def files():
    """With a peer the edits stay cells of their own, which every tool has to put together."""
    first, second = Cluster(2, "--fsync always", peers="earlier").nodes
    large = b'"' + b"x" * 3000 + b'"'
    first.call("JSON.MSET doc $", '{"a":[1,2],"n":1,"s":"x"}', "gone", "$", "[]", "large", "$", large)
    first.call("PEXPIREAT doc 4000000000000")
    until(lambda: second.call("DBSIZE") == 3 and second.call("PTTL doc") > 0)
    first.call("A2.LINK 2 BLOCK"), second.call("A2.LINK 1 BLOCK")
    first.call("DEL gone"), first.call("JSON.ARRPOP doc $.a 0"), first.call("JSON.NUMINCRBY doc $.n 2")
    for line in ("JSON.ARRAPPEND gone $ 1", "JSON.ARRAPPEND doc $.a 3", "JSON.NUMINCRBY doc $.n 0.5", 'JSON.STRAPPEND doc $.s "y"',
                 'JSON.SET doc $.new {"b":null}'):
        second.call(line)
    first.call("A2.LINK 2 UP"), second.call("A2.LINK 1 UP")

    def is_filled(node):
        replies = [node.call(line) for line in ("JSON.MGET doc large gone .", "DBSIZE", "PEXPIRETIME doc")]
        return replies == [[EDITED, large, None], 2, 4000000000000]

    until(lambda: is_filled(first) and is_filled(second))
    tool(f"snapshot export-rdb redis://127.0.0.1:{first.port} -o documents.rdb")
    other = Node(number=3)
    tool(f"snapshot import-rdb documents.rdb --into redis://127.0.0.1:{other.port}")
    assert is_filled(other)
    tool("snapshot import-rdb documents.rdb -o documents.a2s")
    tool("snapshot diff documents.a2s documents.rdb")
    follower = Node(number=4)
    assert follower.call(f"REPLICAOF 127.0.0.1 {other.port}") == b"OK"
    until(lambda: is_filled(follower))
    other.call("JSON.ARRAPPEND doc $.a 4")
    until(lambda: follower.call("JSON.GET doc .a") == b"[2,3,4]")
    assert '"n": 3.5' in tool(f"console -p {first.port} :show doc")
    tool(f"snapshot save --node :{first.port} -o edited.a2s")
    first.call("FLUSHALL")
    until(lambda: second.call("DBSIZE") == 0)
    tool(f"undo flush --yes --node redis://127.0.0.1:{first.port}")
    until(lambda: is_filled(first) and is_filled(second))
    tool(f"snapshot diff edited.a2s redis://127.0.0.1:{first.port}")
    second.call("JSON.ARRAPPEND doc $.a 5")
    second.kill()
    second.start()
    until(lambda: second.call("JSON.GET doc .a") == b"[2,3,5]")


def spread():
    """JSON.MSET and JSON.MGET are split by their keys."""
    nodes = Cluster(2, "--ephemeral --copies 1").nodes
    keys = [f"k{number}" for number in range(40)]
    triples = [word for number, key in enumerate(keys) for word in (key, "$", f"[{number}]")]
    until(lambda: all(info(node, "placement")["a2_spread"] == "1" and info(node, "placement")["a2_moves"] == "0" for node in nodes))
    until(lambda: nodes[0].call("JSON.MSET", *triples) == b"OK")
    for node in nodes:
        def is_forwarded():
            return int(info(node)["a2_forwarded_requests"]) > 0

        def reads_all():
            reply = node.call("JSON.MGET", *keys, "missing", "$[0]")
            assert isinstance(reply, str) or reply == [b"[%d]" % number for number in range(40)] + [None], reply
            return isinstance(reply, list)

        until(lambda: reads_all() and is_forwarded())


run(globals())
