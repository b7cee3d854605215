"""Debian hosts under systemd-nspawn, with real systemd, SSH and ext4 disks, in a network that has no way out.

To try the manual by hand, run this module as root with a new directory. It keeps blank hosts running until it is
interrupted, and prints how to enter them.
"""

import argparse
import os
import re
import shlex
import signal
import stat
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.campaign import isolation
from tests.operations import images
from tests.operations.images import FILES, run
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.prerequisites import require, unavailable

CLONE = "/root/odradek"
HUB = "10.0.0.1"
NAMES = {f"10.0.0.{10 + number}": f"machine{number}.test" for number in range(5)}
_HOSTS_FILE = "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for address, name in NAMES.items())


def settings_in(text):
    return dict(re.findall(r"^([\w.-]+)=(.*)$", text.replace("\\\n", ""), re.MULTILINE))


UNIT = settings_in((FILES / "odradek@.service").read_text())


def _descendant(pid, name):
    """The pid of the topmost process of that name."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if Path(f"/proc/{pid}/comm").read_text().strip() == name:
            return pid
        children = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=False).stdout.split()
        return next(filter(None, (_descendant(int(each), name) for each in children)), None)
    return None


class Site:
    """The namespaces that hold the hosts' bridge, mounts and processes. Applications run here, at `HUB`."""

    def __init__(self, directory, pid, cgroup, stack):
        self.directory, self.cgroup, self.stack = directory, cgroup, stack
        self.prefix = ["nsenter", f"--target={pid}", "--mount", "--net", "--pid", f"--wdns={ROOT}", "--"]
        self.root = Path(f"/proc/{pid}/root")
        (directory / "hosts").write_text(_HOSTS_FILE)
        self.shell(f"""
            mount --bind {directory}/hosts /etc/hosts
            ip link add hub type bridge
            ip link set hub address 02:00:00:00:01:00 up
            ip address add {HUB}/24 dev hub""")

    def shell(self, script):
        return run(*self.prefix, "bash", "-ec", script)


@contextmanager
def running_site(directory):
    require("debootstrap")
    require("systemd-nspawn", "systemd-container")
    # The namespaces end with `cat`, and so with this process at the latest.
    command, reason = isolation.command(["cat"])
    if command == ["cat"]:
        unavailable(f"namespaces cannot be created: {reason}")
    own = re.search(r"^0::(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)[1]
    cgroup = tempfile.mkdtemp(prefix="odradek-", dir=run("findmnt", "-fno", "TARGET", "-t", "cgroup2").strip() + own)
    with ExitStack() as stack:
        stack.callback(run, "find", cgroup, "-type", "d", "-delete")
        with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as holder:
            yield Site(directory, eventually(lambda: _descendant(holder.pid, "cat")), Path(cgroup), stack)


class Host:
    """A booted machine with a clone of `source`, and an empty disk at `/var/lib/odradek`."""

    def __init__(self, site, number, image, source=ROOT):
        self.site, self.number, self.address = site, number, list(NAMES)[number]
        self.directory = Path(tempfile.mkdtemp(prefix=f"machine{number}-", dir=site.directory))
        self.root = site.root / self.directory.relative_to("/") / "root"
        self.exports, self._network = [], self.directory.name
        site.shell(f"""
            cd {self.directory}
            mkdir root layer
            mount -t tmpfs tmpfs layer
            mkdir layer/changes layer/work layer/clone layer/scratch
            mount -t overlay overlay -o lowerdir={image},upperdir=layer/changes,workdir=layer/work root
            cp /etc/hosts root/etc/hosts
            mkdir root/disks root{CLONE}
            mount -t overlay overlay -o lowerdir={source},upperdir=layer/clone,workdir=layer/scratch root{CLONE}
            ip netns add {self._network}
            ip link add link{number} type veth peer name eth0 netns {self._network}
            ip link set link{number} master hub up
            ip -n {self._network} link set lo up
            ip -n {self._network} address add {self.address}/24 dev eth0
            ip -n {self._network} link set eth0 address 02:00:00:00:00:0{number} up""")
        self.insert_disk("a", "/var/lib/odradek")
        self.boot()

    def insert_disk(self, name, mount_point=None, size="2G"):
        """Puts a new file system at `/disks/NAME`. In a container, systemd ignores devices below `/dev`."""
        held = tempfile.mkdtemp(dir=self.directory)
        # The site's mount holds the loop device, which the kernel frees with it.
        device = self.site.shell(f"""
            image=$(mktemp -p {self.directory}/layer)
            truncate -s {size} $image
            mkfs.ext4 -q $image
            mount -o loop $image {held}
            stat -c %d {held}""")
        (self.root / "disks" / name).unlink(missing_ok=True)
        os.mknod(self.root / "disks" / name, stat.S_IFBLK | 0o600, int(device))
        if mount_point:
            with (self.root / "etc/fstab").open("a") as fstab:
                fstab.write(f"/disks/{name} {mount_point} ext4 nofail 0 0\n")

    def boot(self):
        cgroup = tempfile.mkdtemp(dir=self.site.cgroup)
        nspawn = f"""
            mount -t tmpfs tmpfs /sys/fs/cgroup
            mount -t cgroup2 cgroup2 /sys/fs/cgroup
            exec systemd-nspawn --boot --register=no --keep-unit --console=passive --link-journal=no --resolv-conf=off \
                --machine=machine{self.number} --directory={self.directory}/root --system-call-filter=cachestat \
                --rlimit=NOFILE=1024:$(ulimit -Hn) --network-namespace-path=/run/netns/{self._network} \
                --bind-ro={ROOT}:/srv/current --bind-ro={images.wheels()}:/srv/wheels"""
        unshare = "unshare --cgroup --pid --fork --mount-proc"
        script = f"echo 0 > {cgroup}/cgroup.procs; exec {unshare} bash -ec {shlex.quote(nspawn)}"
        log = self.directory / "nspawn.log"
        with log.open("a") as output:
            self._process = subprocess.Popen(
                [*self.site.prefix, "bash", "-ec", script], stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        self.site.stack.callback(self._process.wait)

        def init():
            assert self._process.poll() is None, log.read_text()
            return _descendant(self._process.pid, "systemd")

        self._pid = eventually(init, "systemd")
        self.prefix = ["nsenter", f"--target={self._pid}", "--all", "--", "env", "-i", f"--chdir={CLONE}"]
        self.prefix += ["HOME=/root", "LANG=C.UTF-8", "bash", "--login"]
        eventually(lambda: self.shell("systemctl is-active multi-user.target"), "the boot", ignoring=(AssertionError,))

    def shut_down(self):
        os.kill(self._pid, signal.SIGRTMIN + 4)
        self._process.wait(400)

    def plug(self, is_connected):
        self.site.shell(f"ip link set link{self.number} {'master hub' if is_connected else 'nomaster'}")

    def destroy(self):
        """The machine vanishes without closing a connection."""
        self.site.shell(f"ip link delete link{self.number}")
        os.kill(self._pid, signal.SIGKILL)
        self._process.wait(60)

    def iptables(self, rule):
        self.site.shell(f"ip netns exec {self._network} iptables -w {rule}")

    def shell(self, line, codes=(0,)):
        """Runs a line in root's login shell, which remembers earlier lines that start with `export`."""
        script = "\n".join(["exec 2>&1", *self.exports, line])
        done = subprocess.run(
            [*self.prefix, "-c", script], input="", capture_output=True, text=True, timeout=900, check=False
        )
        assert done.returncode in codes, f"machine {self.number}: {line}\n{done.stdout}{done.stderr}"
        if line.startswith("export "):
            self.exports.append(line)
        return done.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--hosts", type=int, choices=range(1, len(NAMES) + 1), default=3)
    parser.add_argument("--with-packages", action="store_true", help="start with Debian's packages installed")
    options = parser.parse_args()
    options.directory.mkdir()
    image = images.with_packages() if options.with_packages else images.blank()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with suppress(KeyboardInterrupt), running_site(options.directory.resolve()) as site:
        entries = {"outside": [*site.prefix, "bash"]}
        for number in range(options.hosts):
            host = Host(site, number, image)
            host.insert_disk("spare")
            entries[f"on{number}"] = host.prefix
        for name, command in entries.items():
            (site.directory / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
            (site.directory / name).chmod(0o700)
        print(f"ready: these scripts in {site.directory} take the arguments of bash:", *entries, flush=True)
        signal.pause()


if __name__ == "__main__":
    main()
