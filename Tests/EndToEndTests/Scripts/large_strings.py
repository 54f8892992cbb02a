"""Compares patches of a large string in transactions and in aborted scripts with a model: large_strings.py BINARY patches."""
import random
from nodes import Cluster, run, until

ABORTED = """redis.call('SETRANGE', KEYS[1], 5, 'lost') redis.call('APPEND', KEYS[1], 'lost') redis.call('SETBIT', KEYS[1], 9, 1)
redis.call('GET', KEYS[1]) redis.call('SETRANGE', KEYS[1], 7, 'too') while true do end"""


def patch(model, numbers):
    """Changes the model, and returns the command that does the same."""
    offset, text = numbers.choice([3, 6, len(model) - 2, len(model), len(model) + 5]), str(numbers.random())[2:8]
    is_at_end = offset == len(model)
    model.extend(bytes(max(offset - len(model), 0)))
    model[offset:offset + len(text)] = text.encode()
    return f"APPEND k {text}" if is_at_end else f"SETRANGE k {offset} {text}"


def patches():
    cluster, numbers = Cluster(0, "--script-time-limit 60", peers="earlier"), random.Random(1)
    for _ in range(2):
        cluster.add()
        call, model = cluster.nodes[0].call, bytearray(b"x" * 100_000)
        assert call("SET k", bytes(model)) == b"OK"
        for turn in range(40):
            call("MULTI"), call(patch(model, numbers)), call(patch(model, numbers))
            between = bytes(model)
            step = numbers.choice(["PING", "GET k", "COPY k copy REPLACE", "RENAME k other", "EXPIRE k 900"])
            call(step), call("RENAME other k" if "other" in step else "PING"), call(patch(model, numbers))
            replies = call("EXEC")
            assert step != "GET k" or replies[2] == between
            assert "copy" not in step or call("GET copy") == between
            if turn % 3 == 0:
                call(patch(model, numbers))
            if turn % 10 == 5:
                assert isinstance(call("EVAL", ABORTED, 1, "k"), str)
            assert call("GET k") == model, turn
        until(lambda: cluster.nodes[-1].call("GET k") == model)


run(globals())
