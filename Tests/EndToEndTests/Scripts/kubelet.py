"""A Kubernetes of one machine, in the namespaces of `debian_tree.run_isolated`. It changes no setting of the host."""
import json, os, resource, subprocess
from debian_tree import base_tree, sh, skip, shared_libraries
from nodes import BINARY, Process, until, write

BRIDGE = "10.88.0.1"
# The address of the service `kubernetes`. It is on the bridge too, so that no kube-proxy is needed.
API = "10.96.0.1"


def succeeds(line):
    return subprocess.run(line, shell=True, capture_output=True).returncode == 0


def start(line):
    program, *flags = line.split()
    return Process(flags, os.path.abspath("log-" + program), [program])


def hide_host():
    sh("""mkdir -p private/{lib,log,cache} && cp -a /etc private/etc
        mount --bind private/etc /etc && mount --bind private/lib /var/lib && mount --bind private/log /var/log
        mount --bind private/cache /var/cache && mount -t tmpfs none /run
        mount --make-rshared /
        hostname machine && rm -f /etc/resolv.conf && touch /etc/resolv.conf""")
    if not succeeds("ip link add pods type bridge && ip link add probe type veth && ip link delete probe"):
        skip("the kernel has no bridge or veth devices")
    if "overlay" not in open("/proc/filesystems").read():
        skip("the kernel has no overlay file system")
    # Without an address of its own, the bridge would change it whenever a pod comes or goes.
    sh(f"""ip link set lo up && ip link set pods address 02:00:00:00:00:01 up
        ip address add {BRIDGE}/16 dev pods && ip address add {API}/32 dev pods && ip route add default dev pods""")


def build_images():
    podman = "podman --cgroup-manager cgroupfs --events-backend none --storage-driver overlay"
    limits = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}
    ulimits = " ".join("--ulimit {0}={1}:{1}".format(name, resource.getrlimit(kind)[1]) for name, kind in limits.items())
    libraries = " ".join(path[1:] for path in shared_libraries())
    sh(f"""tar -cf base.tar -C {base_tree()} . && {f"tar -rhf base.tar -C / {libraries}" if libraries else "true"}
        {podman} import base.tar $({BINARY} generate dockerfile | sed -n "s/^FROM //p")
        {BINARY} generate dockerfile --output image && strip -o image/a2 {BINARY}
        {podman} build --pull-never --isolation chroot --layers=false {ulimits} -t localhost/a2:test image
        tar -ch -C $(dirname $(command -v catatonit)) catatonit |
            {podman} import --change 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause:test
        for name in a2 pause; do {podman} save localhost/$name:test | ctr -n k8s.io images import -; done""")


def start_containerd():
    os.mkdir("cni")
    addresses = {"type": "host-local", "subnet": "10.88.0.0/16", "routes": [{"dst": "0.0.0.0/0", "gw": BRIDGE}]}
    write("cni/pods.conflist", json.dumps(
        {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "ipam": addresses}]}))
    write("containerd.toml", f"""version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt"]
        [plugins."io.containerd.grpc.v1.cri"]
        restrict_oom_score_adj = true
        disable_cgroup = true
        disable_apparmor = true
        sandbox_image = "localhost/pause:test"
        cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{os.path.abspath("cni")}" }}
        """)
    start("containerd --config containerd.toml").wait_for(lambda: succeeds("ctr version"))


def start_control_plane():
    token = os.urandom(16).hex()
    write("tokens.csv", f"{token},admin,admin,system:masters\n")
    os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), HOME=os.getcwd())
    sh(f"""openssl genrsa -out accounts.key 2048 && {BINARY} certificates server api {API} kubernetes.default.svc
        kubectl config set-cluster test --server https://{API} --certificate-authority certificates/ca.crt --embed-certs
        kubectl config set-credentials admin --token {token}
        kubectl config set-context test --cluster test --user admin && kubectl config use-context test""")
    start("etcd --data-dir etcd --unsafe-no-fsync")
    start(f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443 --advertise-address {BRIDGE}
        --tls-cert-file certificates/api.crt --tls-private-key-file certificates/api.key --token-auth-file tokens.csv
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key --authorization-mode RBAC
        --service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.96.0.0/16
        --kubelet-preferred-address-types InternalIP""")
    until(lambda: succeeds("kubectl get --raw /readyz"), 300, 2)
    start("""kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --root-ca-file certificates/ca.crt
        --service-account-private-key-file accounts.key --flex-volume-plugin-dir /var/lib/volume-plugins""")
    start("kube-scheduler --kubeconfig kubeconfig --leader-elect=false")
    write("Corefile", f".:53 {{\nbind {BRIDGE}\nkubernetes cluster.local {{\nkubeconfig kubeconfig\n}}\n}}\n")
    start("coredns -conf Corefile")


def start_kubelet():
    write("kubelet.json", json.dumps({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [], "oomScoreAdj": 0, "failSwapOn": False, "localStorageCapacityIsolation": False,
        "maxOpenFiles": 4096, "featureGates": {"KubeletInUserNamespace": True}, "makeIPTablesUtilChains": False,
        "clusterDNS": [BRIDGE], "clusterDomain": "cluster.local", "volumePluginDir": "/var/lib/volume-plugins",
        "evictionHard": {"memory.available": "10Mi"}, "imageGCHighThresholdPercent": 100, "syncFrequency": "10s",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"}}))
    # The kubelet sets some parameters of the kernel for the whole host, unless it finds the values that it wants.
    sh("""for part in kernel vm fs; do mount --bind -o ro /proc/sys/$part /proc/sys/$part; done
        echo 10 > ten && echo 1 > one && mount --bind ten /proc/sys/kernel/panic
        mount --bind one /proc/sys/kernel/panic_on_oops && mount --bind one /proc/sys/vm/overcommit_memory""")
    kubelet = start(f"kubelet --config kubelet.json --kubeconfig kubeconfig --node-ip {BRIDGE} --node-labels topology.kubernetes.io/zone=east")
    until(lambda: kubelet.process.poll() is not None or succeeds("kubectl wait --for condition=Ready node/machine"), 300, 2)
    if kubelet.process.poll() is not None:
        skip("the kubelet cannot run here: " + kubelet.log.splitlines()[-1])


def add_volumes(count):
    machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["machine"]}]}
    volumes = []
    for number in range(count):
        os.makedirs(f"/var/lib/volumes/{number}")
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume-{number}"}, "spec": {
            "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/var/lib/volumes/{number}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [machine]}}}})
    sh("kubectl create -f -", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": volumes}))


def start_kubernetes():
    hide_host()
    start_containerd()
    start_control_plane()
    build_images()
    start_kubelet()
    add_volumes(12)
    sh("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
