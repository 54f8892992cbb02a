# Uses the a2 in PATH as a new user would: installed.sh [BUNDLE]. It needs only a POSIX shell and its tools.
# The test's authority is written to BUNDLE, if that is given, and must then be found there as one of the system's.
set -eu
cd "$(mktemp -d)"
expect() { [ "$1" = "$2" ] || { echo "error: '$1' instead of '$2'" && tail -n 5 log-* && exit 1; }; }

a2 demo --no-load -c 'INCRBY installed 42' </dev/null | grep -q 42

a2 certificates authority -q >/dev/null
a2 certificates server -q localhost >/dev/null
head -c 30 /dev/urandom | base64 >peers
trust="--cacert certificates/ca.crt"
if [ $# -gt 0 ]; then cp certificates/ca.crt "$1" && trust=--tls; fi
ask() { node=$1 && shift && a2 console -h localhost -p "2739$node" $trust "$@" </dev/null; }

nodes=
trap 'kill $nodes; wait' EXIT
for node in 1 2 3; do
    env -i "$(command -v a2)" serve --node-id $node --region r$node --data-dir data-$node --port 0 --tls-port 2739$node \
        --tls-cert-file certificates/localhost.crt --tls-key-file certificates/localhost.key --peer-secret-file peers \
        --peer-port 2738$node --peer localhost:27381 --peer localhost:27382 --peer localhost:27383 >log-$node 2>&1 &
    nodes="$nodes $!"
done
for node in 1 2 3; do
    for _ in $(seq 600); do if ask $node A2.READY >/dev/null 2>&1; then break; else sleep 0.1; fi; done
done

# An error in a script unwinds through the C library and the binary.
expect "$(ask 1 EVAL "pcall(error) redis.pcall('NONE') return redis.call('INCRBY', KEYS[1], 42)" 1 answer)" 42
ask 2 FT.CREATE notes PREFIX 1 note: SCHEMA text TEXT >/dev/null
ask 2 HSET note:1 text "Running Clusters" >/dev/null
expect "$(ask 2 FT.SEARCH notes run NOCONTENT | grep -o note:1)" note:1
for _ in $(seq 100); do if [ "$(ask 3 DBSIZE)" = 2 ]; then break; else sleep 0.1; fi; done
expect "$(ask 3 GET answer)" 42

mkdir backups
a2 backup schedule "$PWD/backups" --unencrypted --node rediss://localhost:27391 --cacert certificates/ca.crt >/dev/null
for _ in $(seq 100); do if a2 backup verify "$PWD/backups" >verified 2>&1; then break; else sleep 0.1; fi; done
grep -q 'intact: 2 keys' verified || expect "$(cat verified)" "an intact backup"
echo "$(command -v a2) runs the demo, a cluster with TLS, scripts, search and a backup"
