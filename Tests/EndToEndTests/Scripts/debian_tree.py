"""A minimal Debian with the packages of the image, for the tests of the image and of the unit. They need no image registry."""
import contextlib, os, re, shutil, subprocess, sys, tempfile
from nodes import BINARY, a2

CACHE = os.path.abspath(os.path.join(__file__, "../../../../.build/debian-tree"))


def sh(line, **options):
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", line], capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{line}: status {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout.strip()


def skip(reason):
    """.ci/nightly reports this status as skipped."""
    print(reason)
    sys.exit(77)


def require(*programs):
    if os.geteuid() != 0:
        skip("this step needs root")
    for program in "debootstrap", "unshare", *programs:
        if not shutil.which(program):
            skip(f"{program} is not in PATH")
    if subprocess.run("unshare --net --mount --pid --cgroup --uts --ipc --fork --mount-proc true".split()).returncode:
        skip("this machine allows no private namespaces")


def image_packages():
    return re.search(r"--no-install-recommends ([^&]+)", a2("generate dockerfile").stdout)[1].replace("\\", "").split()


def base_tree():
    """Its only source of packages is a folder with those that the image and systemd need."""
    packages = " ".join(image_packages() + ["systemd", "dbus", "procps"])
    if os.path.exists(CACHE + ".packages") and open(CACHE + ".packages").read().strip() == packages:
        return CACHE
    sh(f"""rm -rf --one-file-system {CACHE} {CACHE}.packages
        unshare --mount debootstrap --variant=minbase $(. /etc/os-release; echo $VERSION_CODENAME) {CACHE}
        cd {CACHE}
        apt-config dump | {{ grep -i '^Acquire::https\\?::Proxy' || true; }} > etc/apt/apt.conf.d/proxy
        cp /etc/hosts etc/hosts
        chroot . sh -ec 'apt-get clean; apt-get update; apt-get install -y -d --no-install-recommends {packages}'
        mkdir packages
        for file in var/cache/apt/archives/*.deb; do
            name=$(dpkg-deb -f $file Package).deb
            dpkg-deb -f $file
            printf 'Filename: ./%s\\nSize: %s\\nSHA256: %s\\n\\n' $name $(stat -c %s $file) $(sha256sum < $file | cut -c-64)
            mv $file packages/$name
        done > packages/Packages
        echo 'deb [trusted=yes] file:/packages ./' > etc/apt/sources.list
        find var/lib/apt/lists -type f -delete
        echo {packages} > {CACHE}.packages""")
    return CACHE


def shared_libraries():
    """The paths of those that a debug build needs, and the portable binary does not."""
    paths = re.findall(r"=> (/\S+)/(?!lib[cm]\.so)(\S+) ", sh(f"ldd {BINARY}"))
    return [os.path.join(os.path.realpath(folder), name) for folder, name in paths]


def run_isolated(script, test):
    """Runs the script again in private namespaces, and there `test`. The kernel then ends all that it has started."""
    if os.getpid() == 1:
        # Orphans become children of the first process, which has to collect them.
        if child := os.fork():
            while (ended := os.wait())[0] != child:
                pass
            sys.exit(os.waitstatus_to_exitcode(ended[1]))
        os.umask(0o022)
        sh(f"{BINARY} certificates authority")
        try:
            return test()
        except Exception:
            subprocess.run("tail -n 8 log-* | cut -c-400", shell=True)
            raise
    base_tree()
    namespaces = "--net --mount --pid --cgroup --uts --ipc --fork --kill-child --mount-proc".split()
    # The directory is removed out here, where nothing is mounted in it.
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as scope:
        groups = {root: new_control_group(root, scope) for root in sh("findmnt -rn -t cgroup,cgroup2 -o TARGET").split()}
        enter = "".join(f"echo $$ > {group}/cgroup.procs; " for group in groups.values())
        confine = "".join(f"mount --bind {group} {root}; " for root, group in groups.items())
        then = lambda lines: ["sh", "-ec", lines + 'exec "$@"', "sh"]
        command = [*then(enter), "unshare", *namespaces, *then(confine), sys.executable, "-B", os.path.abspath(script), BINARY]
        sys.exit(subprocess.run(command, cwd=directory).returncode)


def new_control_group(root, scope):
    """A group below that of this process. The test sees it as the root, so it can change no group of the host."""
    own = next(path for path, _, _ in os.walk(root) if str(os.getpid()) in open(path + "/cgroup.procs").read().split())
    if not os.access(own, os.W_OK):
        skip("the control groups are read-only")
    group = tempfile.mkdtemp(prefix="a2-test-", dir=own)
    os.chmod(group, 0o755)
    scope.callback(lambda: [os.rmdir(path) for path, _, _ in os.walk(group, topdown=False)])
    sh(f"for name in cpuset.cpus cpuset.mems; do if [ -e {group}/$name -a -e {own}/$name ]; then cat {own}/$name > {group}/$name; fi; done")
    return group
