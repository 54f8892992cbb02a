"""Runs the chart on a real kubelet, under load: kubernetes.py BINARY. Exits with 77 if this machine cannot."""
import contextlib, itertools, json, os, ssl, subprocess, threading, time
import redis
from debian_tree import require, run_isolated, sh
from kubelet import BRIDGE, start_kubernetes, succeeds
from nodes import BINARY, until, write

VALUES = {
    "image": "localhost/a2:test", "copies": 2, "zones": 1, "threads": 1, "maxmemory": "200mb",
    "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}},
    "options": {"window-bytes": "4mb", "log-segment-bytes": 4194304}}


def address(number, release="a2"):
    return f"{release}-{number}.{release}-peers.default.svc.cluster.local"


def connect(host):
    return redis.Redis(host, password="sesame", ssl=True, ssl_ca_certs="certificates/ca.crt", socket_timeout=30, socket_connect_timeout=3)


class Load(threading.Thread):
    """Counts through each ready pod in turn. A counter whose reply is lost may have one more, and is not used again."""

    def __init__(self):
        super().__init__(daemon=True)
        self.counts, self.uncertain, self.is_stopped = {}, set(), False
        self.start()

    def run(self):
        keys = [f"counter:{number}" for number in range(200)]
        for number in itertools.cycle(range(1, 6)):
            if self.is_stopped:
                return
            with contextlib.suppress(redis.RedisError), connect(address(number)) as client:
                client.execute_command("A2.READY")
                for place, key in enumerate(keys):
                    self.counts.setdefault(key, 0)
                    try:
                        client.incr(key)
                    except redis.RedisError:
                        self.uncertain.add(key)
                        keys[place] += "+"
                        raise
                    self.counts[key] += 1
                    time.sleep(0.02)
            time.sleep(0.1)

    def is_exact_on(self, host):
        found = zip(self.counts.items(), map(connect(host).get, self.counts))
        return all(int(value or 0) - count in (0, key in self.uncertain) for (key, count), value in found)


def status():
    text = sh("kubectl exec a2-1 -c a2 -- a2 cluster status --json || true")
    return json.loads(text) if text else {"nodes": []}


def expect_members(step, size, others=[]):
    wanted = [(name, "up") for name in [f"a2-{number + 1}" for number in range(size)] + others]
    until(lambda: [(node["name"], node["state"]) for node in status()["nodes"]] == wanted, 300, 2)
    sh("kubectl exec a2-1 -c a2 -- a2 cluster status --wait 5m")
    print(time.strftime("%T"), step, "passed", flush=True)


def resize(size):
    sh(f"helm upgrade a2 chart -f values.json --set size={size} --wait --timeout 10m")
    expect_members(f"size {size}", size)


def issue_certificate():
    sh(f"""rm -f certificates/a2.* && {BINARY} certificates server a2 localhost '*.a2-peers.default.svc' '*.us-peers.default.svc'
        kubectl create secret generic a2-tls --from-file=certificates/ca.crt --from-file=tls.crt=certificates/a2.crt \\
            --from-file=tls.key=certificates/a2.key --dry-run=client -o json | kubectl apply -f -""")


def install():
    write("/etc/resolv.conf", f"nameserver {BRIDGE}\n")
    write("values.json", json.dumps(VALUES))
    issue_certificate()
    sh(f"""kubectl create secret generic a2 --from-literal=peers={os.urandom(32).hex()} --from-literal=password=sesame
        {BINARY} generate helm -o chart && helm lint --strict chart
        {BINARY} generate kubernetes --regions eu,us --domain a2.test | kubectl apply --dry-run=server -f -
        helm template a2 chart --set domain=a2.test,backups.to=s3://b/p,backups.unencrypted=true,tls.enabled=false,loadBalancerAnnotations.a=b |
            kubectl apply --dry-run=server -f -""")
    for wrong in "size=0", "sizes=3", "options.no-such=1", "firstNodeID=254", "storage.tierSize=3gb", "backups.to=s3://b/p", "size=2,copies=5":
        assert not succeeds(f"helm template a2 chart --set {wrong}"), wrong
    for size in "1024Gi", "1tb":
        sh(f"helm template a2 chart --set storage.size=4Ti,storage.tierSize={size} | grep 'TIER_SIZE.*{1 << 40}'")
    sh("helm install a2 chart -f values.json --wait --timeout 5m")
    expect_members("install", 3)
    assert connect(address(1)).config_get("zone") == {"zone": "east"}


def exercise():
    connect(address(1)).execute_command("A2.KEYSPACE CREATE strong PREFIX counter:19")
    load = Load()
    for size in 5, 3, 5:
        resize(size)
    sh("kubectl rollout restart statefulset a2 && kubectl rollout status statefulset a2 --timeout 10m")
    expect_members("rolling restart", 5)
    volume = "kubectl get pvc data-a2-2 -o jsonpath={.spec.volumeName}"
    former = sh(volume)
    sh("kubectl delete pvc data-a2-2 --wait=false && kubectl delete pod a2-2")
    expect_members("lost volume", 5)
    assert sh(volume) != former
    sh("kubectl scale statefulset a2 --replicas 6")
    until(lambda: succeeds("kubectl logs a2-6 -c a2 | grep 'beyond the size'"), 300, 2)
    expect_members("a pod beyond the size", 5)
    sh("kubectl scale statefulset a2 --replicas 5")
    issue_certificate()
    until(lambda: ssl.get_server_certificate((address(1), 6379)) == open("certificates/a2.crt").read(), 300, 2)
    sh("helm install us chart -f values.json --set 'region=us,firstNodeID=11,size=2,join={a2-1.a2-peers.default.svc:16379}' --wait --timeout 5m")
    expect_members("a new certificate and a second region", 5, ["us-11", "us-12"])
    load.is_stopped = True
    load.join()
    for host in [address(number + 1) for number in range(5)] + [address(11, "us")]:
        until(lambda: load.is_exact_on(host), pause_seconds=1)
    total = sum(load.counts.values())
    assert total > 1000 and len(load.uncertain) < total / 100
    print(f"the counters are exact after {total} increments; {len(load.uncertain)} more got no reply or an error")


def chart():
    start_kubernetes()
    try:
        install()
        exercise()
    except Exception:
        subprocess.run("kubectl get pods; kubectl get events | tail -n 20; kubectl logs --prefix --tail 15 -l 'app'; kubectl logs -l job-name", shell=True)
        raise


require("podman", "containerd", "runc", "catatonit", "ip", "kubelet", "kube-apiserver", "kubectl", "helm", "etcd", "coredns")
run_isolated(__file__, chart)
