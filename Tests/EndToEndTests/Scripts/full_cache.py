"""Checks that a full cache stays near maxmemory while the sizes of its values drift: full_cache.py BINARY.

Three nodes take writes of all types, through a snapshot, a join and a member's absence. A few keys of every size stay hot,
so that eviction alone empties no span. A2_SECONDS sets the length of the run."""
import pathlib, re
from nodes import *

seconds = SECONDS or 1200
RESIDENT_MB_MAX = 700
FLAGS = "--threads 1 --maxmemory 512mb --maxmemory-policy allkeys-lru"
SIZES = [300, 900, 2500, 120, 6000, 500, 20000, 1400, 200, 11000, 3800, 700]
BYTES_PER_SECOND = 5 << 20
WRITE = """local name, size = KEYS[1], tonumber(ARGV[1])
local value, pairs = string.rep('v', size), {}
for n = 1, ARGV[2] do pairs[2 * n - 1], pairs[2 * n] = n, n .. string.rep('e', size / 4) end
for n = 1, 4 do redis.call('SET', name .. n, value, 'EX', 30 * n * n) end
redis.call('SET', name, value)
redis.call('HSET', name .. 'h', unpack(pairs))
redis.call('SADD', name .. 's', unpack(pairs))
redis.call('ZADD', name .. 'z', unpack(pairs))
redis.call('RPUSH', name .. 'l', unpack(pairs))
redis.call('XADD', name .. 'x', '*', 'f', value)
if ARGV[3] == '0' then
    redis.call('INCR', name .. 'n')
    redis.call('PFADD', name .. 'p', name)
    redis.call('SETBIT', name .. 'b', size, 1)
end"""


def megabytes(node, field):
    return int(re.search(field + r":\s+(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) >> 10


def write_batch(node, first, size):
    """Returns about how many bytes the 50 groups of keys take."""
    counts = {number: 4 if number % 200 else 200 for number in range(first, first + 50)}
    commands = [("EVAL", WRITE, 1, f"{{{number}}}", size + number * 7 % (size // 4), count, number % 10) for number, count in counts.items()]
    hot = range(1 + first // 50 % 200 * 100, first, 20_000)
    commands.append(("TOUCH", "none", *(f"{{{number}}}{suffix}" for number in hot for suffix in ("", "h", "l"))))
    node.call.wire.send_packed_command(node.call.wire.pack_commands(commands))
    errors = [reply for _ in commands if isinstance(reply := node.call.read(), str)]
    assert not errors, errors
    return sum((size * 9 // 8 + 150) * (6 + count) for count in counts.values())


def drift():
    cluster = Cluster(3, FLAGS, peers="earlier", is_plain=True)
    writers, absent, peaks = cluster.nodes[:], cluster.nodes[2], {}
    cluster.peers = "first"

    def note_peaks():
        running = [node for node in cluster.nodes if node.process.poll() is None]
        for node in running:
            peaks[node.number] = max(peaks.get(node.number, 0), megabytes(node, "VmHWM"))
        used = int(info(writers[0], "memory")["used_memory"]) >> 20
        print(f"{time.monotonic() - start:.0f} s: used {used}, resident", [megabytes(node, "VmRSS") for node in running], "peaks", peaks, flush=True)

    def leave():
        note_peaks()
        writers.remove(absent)
        absent.stop()

    events = [(0.26, lambda: [node.call("BGSAVE") for node in writers]), (0.41, leave), (0.56, absent.start), (0.76, cluster.add)]
    events = sorted(events + [(part / 24, note_peaks) for part in range(1, 24)], key=lambda event: event[0])
    start = due = time.monotonic()
    number = 0
    while (share := (time.monotonic() - start) / seconds) < 1:
        if events and share >= events[0][0]:
            events.pop(0)[1]()
        written = write_batch(writers[number // 50 % len(writers)], number, SIZES[int(share * len(SIZES))])
        number += 50
        due = max(due + written / BYTES_PER_SECOND, time.monotonic())
        time.sleep(max(due - time.monotonic(), 0))
    until(lambda: all(node.call("A2.READY") == b"OK" for node in cluster.nodes))
    note_peaks()
    assert int(info(writers[0], "stats")["evicted_keys"]) > 0, "the cache was never full"
    assert max(peaks.values()) <= RESIDENT_MB_MAX, peaks


run(globals(), "drift")
