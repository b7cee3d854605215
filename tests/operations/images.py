"""The initial files of the hosts are fetched once into `ODRADEK_CACHE`, since the hosts reach no registry."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tomllib

from hatch_build import CYTHON
from tests.dependencies.requirements import DEPENDENCIES
from tests.reference.kafka import cache_folder
from tests.support.paths import ROOT

FILES = ROOT / "docs/operations/installation"
_SUITE = "bookworm"
_BASE = "systemd-sysv,dbus,openssh-server,openssl,apt-utils,iproute2,procps"
_PACKAGES = re.search(r"apt-get install -y (.*)", (FILES / "install.sh").read_text())[1]
_PREPARE = f"""
apt-get clean
apt-get update
apt-get install -y --download-only {_PACKAGES}
apt-get install -y --download-only --no-install-recommends prometheus
mkdir /srv/debs
cd /srv/debs
for each in /var/cache/apt/archives/*.deb; do mv "$each" "$(basename "$each" | tr % _)"; done
apt-ftparchive packages . > Packages
echo 'deb [trusted=yes] file:/srv/debs ./' > /etc/apt/sources.list
echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/unsafe
apt-get update
printf '[global]\\nno-index = true\\nfind-links = /srv/wheels\\n' > /etc/pip.conf
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" > /root/.ssh/known_hosts
systemctl mask apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer fstrim.timer console-getty.service
truncate -s 0 /etc/resolv.conf /etc/machine-id /etc/fstab
rm -f /var/lib/dbus/machine-id /etc/hostname
"""


def run(*command, timeout=900):
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=timeout, check=False)
    assert done.returncode == 0, f"{command[-1]}\n{done.stdout}{done.stderr}"
    return done.stdout


def _cached(name, recipe, build):
    folder = cache_folder() / "hosts"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    target = folder / f"{name}-{hashlib.sha256(repr(recipe).encode()).hexdigest()[:12]}"
    with (folder / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            partial = target.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            build(partial)
            os.rename(partial, target)
    return target


def _inside(root, script):
    script = f"mount -t proc proc /proc; export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp\n{script}"
    run("unshare", "--mount", "--pid", "--fork", "chroot", root, "bash", "-ec", script)


def blank():
    """A minimal Debian with SSH, whose apt has the packages of the manual in a local repository."""

    def build(root):
        run("unshare", "--mount", "debootstrap", "--variant=minbase", f"--include={_BASE}", _SUITE, root)
        shutil.copy("/etc/hosts", root / "etc/hosts")
        _inside(root, _PREPARE)

    return _cached("blank", (_SUITE, _BASE, _PREPARE), build)


def with_packages():
    """The same after the `apt-get install` of `install.sh`, which would take a minute on each host."""

    def build(root):
        run("cp", "-a", blank(), root)
        _inside(root, f"apt-get install -y {_PACKAGES}")

    return _cached("packages", blank().name, build)


def wheels():
    """What pip needs for Odradek and its extra `spark`, for the hosts' Python 3.11."""
    project, lock = tomllib.loads((ROOT / "pyproject.toml").read_text()), ROOT / "tests/constraints.txt"
    extras = project["project"]["optional-dependencies"]
    needed = project["build-system"]["requires"] + DEPENDENCIES + extras["regex"] + extras["spark"]
    needed.append(CYTHON)
    needed += ["zlib-ng", "backports.zstd"]  # for the release that `test_upgrading.py` installs first

    def build(folder):
        pip = [sys.executable, "-m", "pip", "--python", shutil.which("python3.11", path=os.defpath) or "python3.11"]
        run(*pip, "wheel", "--use-pep517", "--wheel-dir", folder, "--constraint", lock, *needed)

    return _cached("wheels", (needed, lock.read_text()), build)
