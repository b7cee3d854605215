"""A real Kubernetes of one node, which pulls no image. It needs root and cgroup v1.

It runs in namespaces of its own, below the caller's cgroups, and has no route out. Commands enter those namespaces.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import yaml

from tests.kubernetes import images, node
from tests.support.helm import conda_programs, helm_program
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.prerequisites import require, unavailable

_CGROUPS = Path("/sys/fs/cgroup")
_PACKAGES = [f"kubernetes-{part}=1.34.3" for part in ("server", "node", "client")] + ["etcd=3.4.16", "coredns=1.8.4"]


@contextlib.contextmanager
def kubernetes(folder):
    """Gives a function that makes a `Namespace` of a name. `folder` gets the node's files and logs."""
    if os.geteuid() != 0 or not (_CGROUPS / "memory").is_dir():
        unavailable("the tests' Kubernetes needs root and cgroup v1")
    require("containerd", "docker.io")
    require("nft", "nftables")
    require(f"{node.PLUGINS}/bridge", "containernetworking-plugins")
    path = [Path(sys.executable).parent, helm_program().parent, conda_programs(*_PACKAGES), os.environ["PATH"]]
    environment = {"PATH": ":".join(map(str, path)), "HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig")}
    # The second unshare has to wait until its user namespace has ids.
    inner = 'read mapped && exec unshare --net --mount --pid --ipc --uts --cgroup --kill-child "$@"'
    command = ["unshare", "--user", "sh", "-c", inner, "sh", sys.executable, "-P", node.__file__, images.archive()]
    with _cgroups() as groups, (folder / "node.log").open("w") as log:
        options = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log, "start_new_session": True}
        with subprocess.Popen(command, cwd=folder, env=environment, bufsize=0, **options) as process:
            own = Path(f"/proc/{process.pid}")
            eventually(lambda: (own / "ns/user").readlink() != Path("/proc/self/ns/user").readlink())
            for name in ("uid_map", "gid_map"):
                (own / name).write_text("0 0 65536")
            for group in groups:
                (group / "cgroup.procs").write_text(str(process.pid))
            process.stdin.write(b"\n")
            eventually(lambda: (folder / "ready").exists() or process.poll() is not None, f"a node in {folder}", 400)
            assert process.poll() is None, (folder / "node.log").read_text()
            first = (own / f"task/{process.pid}/children").read_text().strip()
            yield lambda name: Namespace(name, first, environment)


@contextlib.contextmanager
def _cgroups():
    """A new cgroup below this process's, in each hierarchy."""
    groups = []
    try:
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controller, parent = line.split(":", 2)
            group = _CGROUPS / (controller.removeprefix("name=") or "unified") / parent[1:] / f"odradek-{os.getpid()}"
            group.mkdir()
            groups.append(group)
            if controller == "cpuset":
                for name in ("cpuset.cpus", "cpuset.mems"):
                    (group / name).write_text((group.parent / name).read_text())
            if controller == "cpu":  # or the whole node would count as one process
                (group / "cpu.shares").write_text("4096")
        yield groups
    finally:
        for group in groups:
            for path, _, _ in os.walk(group, topdown=False):
                eventually(lambda path=path: os.rmdir(path) is None, f"the end of {path}", ignoring=(OSError,))


class Namespace:
    """A namespace that admits only restricted pods, and a folder like a clone, in which its commands run."""

    def __init__(self, name, first_process, environment):
        self.name, self.folder = name, Path(tempfile.mkdtemp(prefix=f"{name}-", dir=environment["HOME"]))
        (self.folder / "docker").symlink_to(ROOT / "docker")
        config = json.loads(Path(environment["KUBECONFIG"]).read_text())
        config["contexts"][0]["context"]["namespace"] = name
        self._environment = environment | {"KUBECONFIG": str(self.write("kubeconfig", json.dumps(config)))}
        self._enter = ["nsenter", f"--target={first_process}", "--user", "--net", "--mount", "--pid", "--ipc", "--uts"]
        self._enter.append(f"--wdns={self.folder}")
        self.run(f"kubectl create namespace {name}")
        self.run(f"kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted")
        self.until("kubectl get serviceaccount default")

    def write(self, name, content):
        path = self.folder / name
        path.write_text(content if isinstance(content, str) else yaml.safe_dump(content))
        path.chmod(0o600)
        return path

    @contextlib.contextmanager
    def running(self, line, **options):
        """Runs a line of bash on the node, where the Services' names work, and kills what is left of it at the end."""
        command = [*self._enter, "bash", "-o", "pipefail", "-c", line]
        with subprocess.Popen(command, env=self._environment, text=True, start_new_session=True, **options) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def attempt(self, line):
        """The exit code, the standard output and the standard error."""
        began = time.monotonic()
        with self.running(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            output, errors = process.communicate(timeout=600)
        outcome = f"[exit code {process.returncode} after {time.monotonic() - began:.0f} s]"
        with (self.folder / "commands.log").open("a") as log:
            print(f"$ {line}\n{output[:20_000]}{errors}{outcome}", file=log)
        return process.returncode, output, errors

    def run(self, line):
        code, output, errors = self.attempt(line)
        assert code == 0, f"{line}\n{output}{errors}\n{self.report()}"
        return output

    def refusal(self, line):
        code, output, errors = self.attempt(line)
        assert code != 0, f"{line}\n{output}{errors}"
        return output + errors

    def until(self, line, timeout_s=240):
        """Repeats the line until it succeeds."""
        return self.run(f"until {line}; do ((SECONDS < {timeout_s})) || exit 1; sleep 1; done")

    def get(self, what):
        return json.loads(self.run(f"kubectl get {what} --output=json"))

    def apply(self, manifests):
        self.run(f"kubectl apply --filename={self.write('applied.yaml', manifests)}")

    def pods(self):
        """The identity and the restarts of each pod that is no Job's or test's."""
        lasting = [each for each in self.get("pods")["items"] if each["spec"]["restartPolicy"] == "Always"]
        return {
            each["metadata"]["name"]: (each["metadata"]["uid"], each["status"]["containerStatuses"][0]["restartCount"])
            for each in lasting
        }

    def report(self):
        logs = 'for pod in $(kubectl get pods -o name); do echo "== $pod"; kubectl logs --tail=15 $pod; done'
        return "".join(self.attempt(f"kubectl get pods,pvc; kubectl events --types=Warning | tail; {logs}")[1:])

    def delete(self):
        """Its events and the ends of its logs stay in `commands.log`."""
        self.report()
        self.run("kubectl delete statefulsets,deployments,cronjobs,jobs --all --cascade=orphan")
        self.run("kubectl delete pods --all --grace-period=1")
        self.run(f"kubectl delete namespace {self.name}")
