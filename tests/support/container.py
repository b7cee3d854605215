"""The image's entry point without Docker: a directory stands for the container's file system."""

import os
import subprocess
import sys
import tempfile

from odradek.container import health
from odradek.container.configuration.planning import make_plan
from odradek.container.layout import ROOT_VARIABLE, Layout
from odradek.platform.children.child import STOP_TIMEOUT_S
from odradek.timer.clock import SystemClock
from tests.support.cluster import python_environment
from tests.support.paths import ROOT
from tests.support.polling import eventually


class Container:
    def __init__(self, root):
        self.root = root
        self.process = None
        self._temporary = None

    def path(self, name):
        return self.root / name.lstrip("/")

    def mount(self, name, text=None, kind="ext4"):
        """A volume, or a file with this text."""
        path = self.path(name)
        (path if text is None else path.parent).mkdir(parents=True, exist_ok=True)
        if text is not None:
            path.write_bytes(text if isinstance(text, bytes) else text.encode())
        table = self.path("/proc/self/mountinfo")
        table.parent.mkdir(parents=True, exist_ok=True)
        with table.open("a") as file:
            file.write(f"36 35 8:1 /source {name} rw - {kind} /dev/sda1 rw\n")
        return path

    def plan(self, **variables):
        return make_plan({ROOT_VARIABLE: str(self.root), "PATH": os.environ["PATH"], **variables})

    def environment(self, **variables):
        kept = {name: value for name, value in os.environ.items() if name.startswith(("PATH", "PYTHON"))}
        return {**kept, **python_environment(), ROOT_VARIABLE: str(self.root), **variables}

    def launch(self, *command, **variables):
        self.root.mkdir(exist_ok=True)
        # Not below `root`: the path of a Unix socket is limited to 107 bytes.
        self._temporary = self._temporary or tempfile.TemporaryDirectory()
        self.path("/tmp/odradek/status.json").unlink(missing_ok=True)
        with self.path("log").open("w") as log:
            self.process = subprocess.Popen(
                [sys.executable, ROOT / "docker" / "entrypoint.py", *command],
                env=self.environment(TMPDIR=self._temporary.name, **variables),
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def start(self, *command, **variables):
        self.launch(*command, **variables)
        layout = Layout(self.root)

        def is_healthy():
            assert self.process.poll() is None, self.log
            has_begun = layout.status.exists() or (command and layout.effective.exists())
            return has_begun and health.problem(layout, SystemClock()) is None

        eventually(is_healthy, lambda: self.log, 60)
        if layout.status.exists():
            assert health_script(layout) is None, self.log

    def check(self, *arguments, program=ROOT / "docker" / "healthcheck.py"):
        command = [sys.executable, program, *arguments]
        return subprocess.run(command, env=self.environment(), capture_output=True, text=True, timeout=60, check=False)

    def wait(self):
        return self.process.wait(STOP_TIMEOUT_S)

    def stop(self):
        self.process.terminate()
        return self.wait()

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self._temporary.cleanup()

    @property
    def log(self):
        return self.path("log").read_text()


def health_script(layout, *arguments):
    """What the image's check in bash says; None if it passes."""
    command, variables = ["bash", ROOT / "docker" / "healthcheck.sh", *arguments], {ROOT_VARIABLE: str(layout.root)}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (int(bool(done.stdout)), "")
    return done.stdout.strip() or None
