#!/bin/bash
# Loads servers of four threads that were built for ThreadSanitizer, and fails when one saw a data race.
#
# What counts is that the loops get into each other's way: few keys, many connections, commands that touch every
# partition or other loops' connections in between. Then, with a disk, that loops, the log thread and snapshots do: a
# small window, small segments, and a policy that changes. How fast any of it goes is of no importance.
set -euo pipefail
cd "$(dirname "$0")/.."

swift build -Xswiftc -DA2_THREAD_SANITIZER --sanitize=thread --scratch-path .build/tsan --product a2
a2=$(swift build -Xswiftc -DA2_THREAD_SANITIZER --sanitize=thread --scratch-path .build/tsan --show-bin-path)/a2

folder=$(mktemp -d)
server=
finish() {
    if [ -n "$server" ]; then kill -KILL "$server" 2>/dev/null || true; fi
    rm -rf "$folder"
}
trap finish EXIT

fail() {
    echo "thread-sanitizer: $1" >&2
    tail -n 40 "$folder/log" >&2 || true
    exit 1
}

export TSAN_OPTIONS="log_path=$folder/race exitcode=66 halt_on_error=0 report_thread_leaks=0"

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }

# A process that has ended stays until somebody waits for it, so its mere presence says nothing.
alive() { grep -q '^State:[[:space:]]*[^ZX]' "/proc/$server/status" 2>/dev/null; }

# Until it answers; another program may have taken the port in between.
start() {
    for attempt in 1 2 3; do
        port=$(free_port)
        "$a2" serve --bind 127.0.0.1 --port "$port" --peer-port "$(free_port)" --threads 4 "$@" \
            >"$folder/log" 2>&1 </dev/null &
        server=$!
        while alive && ! redis-cli -p "$port" ping 2>/dev/null | grep -q PONG; do sleep 0.2; done
        if alive; then return; fi
        wait "$server" || true
        server=
    done
    fail "the server does not start"
}

check_races() {
    compgen -G "$folder/race.*" >/dev/null || return 0
    cat "$folder"/race.* >&2
    fail "data races, as reported above"
}

# In order, and without having seen a race.
stop() {
    kill -TERM "$server"
    local status=0
    wait "$server" || status=$?
    server=
    check_races
    [ "$status" -eq 0 ] || fail "the server ended with status $status"
}

wait_for_loads() {
    for one in "${loads[@]}"; do
        wait "$one" || fail "a client failed: $(tail -n 3 "$folder/load" | tr '\r' '\n')"
    done
}

start --ephemeral

# Far longer than any of it takes: so that a server which hangs fails the run instead of holding it.
cli() { timeout 300 redis-cli -p "$port" "$@"; }
load() { timeout 300 redis-benchmark -q -p "$port" "$@" >>"$folder/load" 2>&1; }

# Everything below runs at once. A load that fails, fails the test: nothing here may lose a connection.
loads=()
load -n 30000 -c 40 -P 16 -r 20 -t set,get,incr & loads+=($!)
load -n 2000 -c 20 -P 4 -r 20 -t mset & loads+=($!)
load -n 5000 -c 20 -r 20 -t set,get,incr & loads+=($!)
load -n 20000 -c 20 -P 8 -r 5 APPEND key:__rand_int__ x & loads+=($!)
load -n 20000 -c 20 -P 8 -r 5 EXPIRE key:__rand_int__ 1 & loads+=($!)
load -n 20000 -c 20 -P 8 -r 5 DEL key:__rand_int__ counter:__rand_int__ & loads+=($!)
load -n 500 -c 8 -d 300000 -r 3 -t set,get & loads+=($!)
(
    for _ in $(seq 60); do
        printf '%s\n' MULTI 'INCR counter:1' 'SET key:1 a' 'RENAME key:1 key:2' 'MGET key:1 key:2 key:3' EXEC \
            'WATCH key:1' MULTI 'INCR counter:2' EXEC
    done | cli >>"$folder/replies"
) & loads+=($!)
load -n 1000 -c 8 -r 20 EVAL "redis.call('sadd', ARGV[1], 1) redis.call('publish', 'c', 1)" 0 set:__rand_int__ & loads+=($!)
load -n 2 -c 1 EVAL "for _ = 1, 5e6 do end redis.call('sadd', 'long', 1)" 0 & loads+=($!)
(printf '%s\n' "SADD large $(seq -s ' ' 17000)" 'SUNIONSTORE union large' 'RENAME union large' | cli >/dev/null) & loads+=($!)
load -n 1000 -c 8 -r 3 BLMOVE list:__rand_int__ moved LEFT LEFT 0.01 & loads+=($!)
load -n 1000 -c 8 -r 3 BLPOP moved list:__rand_int__ 0.01 & loads+=($!)
load -n 1000 -c 2 -r 3 LPUSH list:__rand_int__ job & loads+=($!)
(timeout 5 redis-cli -p "$port" subscribe c >/dev/null || true) & loads+=($!)
( (echo 'CLIENT TRACKING ON' && seq -f 'EXISTS key:%012g' 0 19) | cli >/dev/null) & loads+=($!)
(
    for round in $(seq 40); do
        printf '%s\n' 'KEYS *' DBSIZE 'SCAN 0 COUNT 1000' RANDOMKEY INFO 'CLIENT LIST' 'CONFIG SET maxmemory 0' \
            'CONFIG RESETSTAT' 'MEMORY USAGE key:1' 'SLOWLOG GET' 'CLIENT PAUSE 1 WRITE' A2.DIGEST
        [ $((round % 10)) -ne 0 ] || echo FLUSHALL
    done | cli >>"$folder/administration"
) & loads+=($!)
(
    # Clients that go away in the middle of what they are sent.
    for _ in $(seq 20); do cli monitor 2>/dev/null | head -n 50 >/dev/null || true; done
) &
monitors=$!
wait_for_loads
# The monitors have nothing more to see.
kill "$monitors" 2>/dev/null || true
wait "$monitors" 2>/dev/null || true

# Now clients are killed, on all loops from one, and may fail.
load -n 100000 -c 40 -P 16 -r 20 -t set,get,incr &
victim=$!
for _ in $(seq 20); do cli client kill type normal >/dev/null 2>&1 || true; done
wait "$victim" || true

alive || fail "the server ended under load"
[ "$(cli ping)" = PONG ] || fail "the server does not answer after the load"

stop

# On a disk. Read back in between: several threads load.
for _ in 1 2; do
    start --data-dir "$folder/data" --fsync always --window-bytes 1mb --log-segment-bytes 4mb
    loads=()
    load -n 10000 -c 40 -P 16 -r 20 -t set,get,incr & loads+=($!)
    load -n 2000 -c 20 -P 4 -r 20 -t mset & loads+=($!)
    load -n 3000 -c 20 -r 20 -t set,incr & loads+=($!)
    load -n 500 -c 8 -d 300000 -r 3 -t set,get & loads+=($!)
    (
        for _ in $(seq 20); do
            printf '%s\n' BGSAVE 'CONFIG SET appendfsync no' 'INCR counter:1' 'CONFIG SET appendfsync everysec' \
                'SET key:1 a' 'CONFIG SET appendfsync always' 'INFO persistence' MULTI 'INCR counter:1' 'SET key:1 a' \
                EXEC 'WAITAOF 1 0 1000'
        done | cli >>"$folder/durability"
    ) & loads+=($!)
    wait_for_loads
    [ "$(cli ping)" = PONG ] || fail "the server does not answer after the load"
    stop
done

# The threads of clusters: peers, voting and runners under faults, then gRPC calls that wait for a quorum.
"$a2" bench linearizable --local 3x1 --duration 40s >"$folder/log" 2>&1 || fail "bench linearizable failed"
/usr/bin/python3 -B Tests/EndToEndTests/Scripts/calls.py "$a2" three_voters >"$folder/log" 2>&1 || fail "gRPC failed"
check_races
echo "thread-sanitizer: no data race"
