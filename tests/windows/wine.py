"""A Windows Python under Wine, with a wheel of the working tree in a virtual environment."""

import os
import subprocess
import sys
import zipfile
from email import message_from_bytes
from subprocess import PIPE, STDOUT

from packaging.requirements import Requirement

from tests.installation.environments import repository

PYTHON = "3.11"
"""From 3.12 on, `venv` makes a call that ends the process under Wine 8."""
TOOLS = [
    "pytest",
    "pytest-asyncio",
    "pytest-timeout",
    "pytest-xdist",
    "confluent-kafka",
    "aiokafka",
    "faststream",
    "cryptography",
]
"""What the documented command installs beside the wheel."""
FOR_WINE = ["cramjam==2.8.3", "cryptography==42.0.0", "pydantic==2.6.4"]
"""Later releases need a library that Wine 8 lacks."""
_WINDOWS = {"sys_platform": "win32", "os_name": "nt", "python_version": PYTHON, "extra": ""}


def windows_path(path):
    return "Z:" + str(path).replace("/", "\\")


def _wine():
    """The command. A randomly placed heap takes an address that Debian's Wine needs, in one of some thousand starts."""
    fixed = ["setarch", "--addr-no-randomize"]
    is_allowed = subprocess.run([*fixed, "true"], capture_output=True, check=False).returncode == 0  # not in Docker
    return [*fixed, "wine"] if is_allowed else ["wine"]


class Wine:
    """A prefix with an interpreter, and the wheel that this has built."""

    def __init__(self, directory):
        self.directory, base = directory, directory / "base"
        self.drive = directory / "prefix" / "drive_c"
        self.variables = {
            "WINEPREFIX": str(directory / "prefix"),
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": "mscoree=;mshtml=;winedbg.exe=",  # no offers of downloads, and no debugger
            "WINEPATH": f"{windows_path(base)};{windows_path(base / 'Library' / 'bin')}",
            "LC_ALL": "C.UTF-8",
            "PYTHONDONTWRITEBYTECODE": "",
        }
        create = ["micromamba", "create", "-y", "-q", "-p", base, "--platform", "win-64", "-c", "conda-forge"]
        subprocess.run([*create, f"python={PYTHON}"], check=True)
        self.drive.mkdir(parents=True)
        self.check("wineboot", "-i")
        self.check("winecfg", "-v", "win10")
        self._base = windows_path(base / "python.exe")
        self.wheel = self._build(base)

    def _build(self, base):
        """From a clone as Git for Windows makes it: without symbolic links, and with CRLF."""
        source = repository(self.directory / "repository", "git")
        options = ["-c", "core.symlinks=false", "-c", "core.autocrlf=true"]
        subprocess.run(["git", "clone", "-q", *options, source, self.drive / "clone"], check=True)
        _install(base, ["pip", "hatchling"])
        self.check(self._base, "-m", "pip", "wheel", "--no-index", "--no-deps", "--no-build-isolation", "C:\\clone")
        [wheel] = self.drive.glob("*.whl")
        return wheel

    def environment(self, name, pins=()):
        """A virtual environment on drive C. Returns its interpreter. A pin replaces the requirement of its name."""
        self.check(self._base, "-m", "venv", "--without-pip", f"C:\\{name}")
        with zipfile.ZipFile(self.wheel) as archive:
            [metadata] = (each for each in archive.namelist() if each.endswith(".dist-info/METADATA"))
            listed = map(Requirement, message_from_bytes(archive.read(metadata)).get_all("Requires-Dist"))
        # This pip would evaluate the markers for Linux. It misses colorama for that reason.
        needed = [
            f"{each.name}{each.specifier}" for each in listed if not each.marker or each.marker.evaluate(_WINDOWS)
        ]
        chosen = {Requirement(each).name: each for each in (*needed, "colorama", "pip", *TOOLS, *FOR_WINE, *pins)}
        _install(self.drive / name, chosen.values())
        python = f"C:\\{name}\\Scripts\\python.exe"
        self.check(python, "-m", "pip", "install", "--no-index", "--no-deps", self.wheel.name)
        return python

    def run(self, *command):
        """The exit code and the output. It runs on drive C, since on Z a program would find Linux's `/proc`."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYT", "PIP_", "ODRA"))}
        environment = inherited | self.variables
        done = subprocess.run(
            [*_wine(), *command], env=environment, cwd=self.drive, input=b"", stdout=PIPE, stderr=STDOUT, check=False
        )
        return done.returncode, done.stdout.decode(errors="replace")

    def check(self, *command):
        code, output = self.run(*command)
        assert code == 0, output

    def stop(self):
        """End all processes of this prefix."""
        subprocess.run(["wineserver", "-k"], env=os.environ | self.variables, check=False)


def _install(environment, requirements):
    target = ["--target", environment / "Lib" / "site-packages", "--upgrade", "--only-binary", ":all:"]
    platform = ["--platform", "win_amd64", "--python-version", PYTHON]
    command = [sys.executable, "-m", "pip", "install", "-q", *target, *platform, *requirements]
    subprocess.run(command, check=True, env=os.environ | {"PIP_CONSTRAINT": ""})
