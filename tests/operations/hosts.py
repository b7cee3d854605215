"""Machines for the installation page: each has its own network, and its own overlay of this machine's files.

Use them only within `tests.campaign.isolation`, with which their mounts and processes end. Bash runs the page's
commands as they stand, except that `systemctl` and `scp` are imitated, and that `apt-get` only looks for the packages.
"""

import re
import shlex
import subprocess
import threading

from odradek.dev.processes import ManagedProcess
from tests.support import seccomp
from tests.support.paths import ROOT

FILES = ROOT / "docs/operations/installation"
CLONE = "/srv/clone"
_PATH = "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin"


def settings_in(text):
    return dict(re.findall(r"^([\w.-]+)=(.*)$", text.replace("\\\n", ""), re.MULTILINE))


UNIT = settings_in((FILES / "odradek@.service").read_text())


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{command[-1]}\n{done.stdout}{done.stderr}"
    return done.stdout


def mount(target, *arguments):
    target.mkdir(parents=True, exist_ok=True)
    run("mount", *arguments, target)


class Service:
    """It runs a unit's command with the unit's user, filter of system calls and rules for restarts."""

    def __init__(self, host, name):
        template, at, instance = name.partition("@")
        files = (host.root / each / f"systemd/system/{template}{at}.service" for each in ("etc", "usr/lib"))
        self.unit = unit = settings_in(
            next(each for each in files if each.exists()).read_text().replace("%i", instance)
        )
        user = unit.get("User", "root")
        self._command = [*host.prefix, "setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups"]
        self._command += ["env", "--chdir", unit.get("WorkingDirectory", "/")]
        self._command += shlex.split(unit.get("Environment", ""))
        if "SystemCallFilter" in unit:
            calls = seccomp.calls_in("systemd-analyze", unit["SystemCallFilter"].split())
            program = f"{CLONE}/tests/support/seccomp.py"
            self._command += ["python3", "-I", program, "/", unit["SystemCallErrorNumber"], ",".join(calls)]
        self._command += [word for word in shlex.split(unit["ExecStart"]) if not word.startswith("$")]
        self.log = host.logs / f"{name}.log"
        self._stopping = threading.Event()
        self._launch()
        self.manager = threading.Thread(target=self._manage, daemon=True)
        self.manager.start()

    def _launch(self):
        self.process = ManagedProcess(self.log.stem, self._command, self.log)

    def _manage(self):
        final = {0, *map(int, self.unit.get("RestartPreventExitStatus", "").split())}
        while not self._stopping.wait(0.05):
            if self.process.is_running:
                continue
            if "RestartSec" not in self.unit or self.process.poll() in final:
                return
            if not self._stopping.wait(float(self.unit["RestartSec"])):
                self._launch()

    def stop(self):
        self._stopping.set()
        self.manager.join()
        status = self.process.stop(int(self.unit.get("TimeoutStopSec", "90").removesuffix("s")))
        assert status in (0, int(self.unit.get("SuccessExitStatus", 0))), self.process.log_tail()


class Host:
    def __init__(self, directory, network=(), image=None):
        """With an `image`, it starts with the files of that host."""
        self.logs, self.root, self.changes = directory, directory / "root", directory / "layer/changes"
        mount(directory / "layer", "-t", "tmpfs", "tmpfs")
        for name in ("changes", "work"):
            (directory / "layer" / name).mkdir()
        lower = "/" if image is None else f"{image.changes}:/"
        layers = f"lowerdir={lower},upperdir={self.changes},workdir={directory}/layer/work"
        mount(self.root, "-t", "overlay", "overlay", "-o", layers)
        for name in ("dev", "proc"):
            mount(self.root / name, "--bind", f"/{name}")
        mount(self.root / CLONE[1:], "--bind", "-o", "ro", ROOT)
        self.prefix = [*network, "chroot", str(self.root), "env", "-i", _PATH]
        self.exports, self.services, self.peers = [], {}, {}

    def shell(self, line):
        return run(*self.prefix, "bash", "-ec", "\n".join([f"cd {CLONE}", *self.exports, line]))

    def type(self, line):
        """Runs a line of the page."""
        program = line.split()[0]
        if program == "export":
            self.exports.append(line)
        elif program in ("apt-get", "scp", "systemctl"):
            words = [word for word in self.shell(f"echo {line}").split()[1:] if not word.startswith("-")]
            getattr(self, program.replace("-", "_"))(*words)
        else:
            self.shell(line)

    def apt_get(self, _, *packages):
        for package in packages:
            run("dpkg", "--status", package)

    def scp(self, *paths):
        address, _, target = paths[-1].partition(":")
        run("cp", "-p", *(f"{self.root}{each}" for each in paths[:-1]), f"{self.peers[address].root}{target}")

    def systemctl(self, verb, name):
        if verb == "enable":
            unit = name if "." in name else f"{name}.service"
            assert (said := self.shell(f"systemd-analyze verify {unit} 2>&1")) == "", said
        if verb in ("stop", "restart") and name in self.services:
            self.services.pop(name).stop()
        if verb != "stop" and not name.endswith(".timer"):
            service = self.services[name] = Service(self, name)
            if service.unit.get("Type") == "oneshot":
                service.manager.join()
                service.stop()
