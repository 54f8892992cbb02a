"""An emulated arm64 node beside nodes of this machine: arm64.py BINARY NAME.

A2_ARM64_BINARY is the script that .ci/portable writes."""
import os
from forwarding import conversations, replay
from nodes import Cluster, Node, info, run, until

ARM64 = [os.path.abspath(os.environ.pop("A2_ARM64_BINARY"))]


def rounded(request, reply):
    """INCRBYFLOAT computes with a long double, as in Redis, and that has more digits on arm64."""
    return f"{float(reply.split('|')[1]):.15g}" if "INCRBYFLOAT" in request and reply.startswith("$") else reply


def same_replies():
    """The recorded replies need a clock that stands still, so a node of this machine gives the expected ones."""
    native, emulated = Node("--ephemeral"), Node("--ephemeral", 2, command=ARM64)
    differences = []
    for name, requests in conversations():
        differences += [f"{name}: {request} => {reply}, not {wanted}"
                        for request, wanted, reply in zip(requests, *(replay(node, requests, False) for node in (native, emulated)))
                        if rounded(request, reply) != rounded(request, wanted) and request != "HELLO 3"]
    assert not differences, "\n".join(differences)


def same_digests():
    """Each transcript runs on both sides of a network partition, so both kinds of node merge conflicts of every type."""
    cluster = Cluster(3, "--region r{number}", peers="earlier", make_node=lambda flags, number, port: Node(
        flags, number, port, command=ARM64 if number == 3 else None))
    *natives, emulated = cluster.nodes

    def set_links(state):
        for native in natives:
            assert native.call(f"A2.LINK 3 {state}") == emulated.call(f"A2.LINK {native.number} {state}") == b"OK"

    def await_agreement():
        until(lambda: all(info(node, "a2")["a2_peers_up"] == "2" for node in cluster.nodes))
        until(lambda: len({str(node.call("A2.DIGEST PARTITIONS")) for node in cluster.nodes}) == 1, pause_seconds=0.1)

    for name, requests in conversations():
        set_links("BLOCK")
        for node in natives[0], emulated:
            list(replay(node, requests, True))
        set_links("UP")
        await_agreement()
        print(name, emulated.call("DBSIZE"), "keys agree", flush=True)
    until(lambda: emulated.call("A2.KEYSPACE CREATE s PREFIX strong:") == b"OK")
    until(lambda: all(node.call("A2.KEYSPACE OF strong:") == b"s" for node in cluster.nodes))
    assert [node.call("INCR strong:count") for node in cluster.nodes] == [1, 2, 3]
    emulated.kill(), emulated.start()
    await_agreement()
    assert all(info(node)["a2_keys_diverged"] == "0" for node in cluster.nodes)


run(globals())
