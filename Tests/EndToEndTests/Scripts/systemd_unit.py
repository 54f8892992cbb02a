"""Runs the generated unit in a Debian under systemd-nspawn: systemd_unit.py BINARY. Exits with 77 if this machine cannot."""
import os, subprocess
from debian_tree import base_tree, image_packages, require, run_isolated, sh, skip, shared_libraries
from nodes import BINARY, Process, until


def boot():
    """Returns the process id of its systemd."""
    sh(f"""mount -t tmpfs none /run && cp -a {base_tree()} system && strip -o system/usr/bin/a2 {BINARY}
        for library in {" ".join(shared_libraries())}; do cp --parents $library system; done
        chroot system sh -ec 'apt-get update; apt-get install -y --no-install-recommends systemd dbus procps {" ".join(image_packages())}'""")
    flags = "-D system --private-network --register=no --keep-unit --link-journal=no --console=pipe"
    trial = subprocess.run(f"systemd-nspawn {flags} true".split(), capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if trial.returncode:
        skip("systemd-nspawn cannot run here: " + " ".join(trial.stderr.split()))
    container = Process(["-b", *flags.split()], "log-nspawn", ["systemd-nspawn"], stdin=subprocess.DEVNULL)
    find = lambda: sh(f"pgrep -x -P {container.process.pid} systemd || true")
    container.wait_for(find)
    until(lambda: os.path.exists(f"/proc/{find()}/root/run/dbus/system_bus_socket"), 120, 0.5)
    return find()


def unit():
    systemd = boot()

    def inside(line):
        return sh(f"nsenter -a -t {systemd} env -i PATH=/usr/sbin:/usr/bin bash -euc \"$LINE\"", env=os.environ | {"LINE": line})

    def count():
        return inside("""a2 console EVAL "return redis.call('INCR', KEYS[1])" 1 count""")

    main_process = lambda: inside("systemctl show --value -p MainPID a2")
    inside("a2 generate unit > /etc/systemd/system/a2.service; systemctl daemon-reload; systemctl start a2")
    assert count() == "1"
    inside("printf '[network]\\ntimeout = 77\\n' > /etc/a2/a2.toml; systemctl reload a2")
    until(lambda: "77" in inside("a2 console CONFIG GET timeout"))
    killed = main_process()
    inside(f"a2 console SAVE; kill -9 {killed}")
    until(lambda: main_process() not in ("0", killed))
    inside("systemctl start a2")
    assert count() == "2"
    inside("systemctl stop a2")
    assert inside("systemctl show --value -p Result a2") == "success"

    # The handover of the guide, and the files that a node then has to write from within its sandbox.
    inside("""rm -r /etc/a2 /var/lib/a2 /var/lib/private/a2; a2 cluster init --region eu --address 127.0.0.1
        a2 console SHUTDOWN; while pgrep -x a2; do sleep 0.1; done
        useradd --system a2; chown -R a2 /etc/a2 /var/lib/a2; install -d -o a2 /srv/backups
        mkdir /etc/systemd/system/a2.service.d
        printf '[Service]\\nReadWritePaths=/srv/backups\\n' > /etc/systemd/system/a2.service.d/backups.conf
        systemctl daemon-reload; systemctl enable --now a2""")
    assert count() == "1"
    for secret in "password", "peer-secret", "certificates":
        inside(f"a2 cluster rotate {secret} --overlap 0")
    assert "1 keys" in inside("a2 backup schedule /srv/backups --unencrypted; a2 backup verify /srv/backups")
    assert "no login for S3" in inside("a2 backup schedule s3://bucket --unencrypted 2>&1 || true")
    inside("systemctl restart a2")
    assert count() == "2" and "rotation:password" in inside("a2 console A2.AUDIT")
    print("the unit starts, reloads, recovers, rotates and backs up")


require("systemd-nspawn", "nsenter", "pgrep")
run_isolated(__file__, unit)
