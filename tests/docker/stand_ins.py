"""Engines on which a clone works without any variable, because stand-ins have the names of the images in docker/.env.

`python -m tests.docker.stand_ins installed|current DIRECTORY` runs one until Ctrl-C or SIGTERM. The builds fetch their
packages from Debian and from the host's package index.
"""

import contextlib
import os
import shlex
import shutil
import signal
import ssl
import sys
import tempfile
from pathlib import Path

from tests.docker.engine import (
    BASE_TAG,
    ZOOKEEPER_SCRIPT,
    Engine,
    EngineUnavailableError,
    build_base,
    build_java_image,
    own_engine,
    storage_driver,
    zookeeper_jars,
)
from tests.reference import kafka
from tests.support.compose import VARIABLES
from tests.support.paths import LOCK

COMPOSE = {"installed": "2.26.0", "current": "5.5.1"}
"""The version of Compose for each engine: the system's, and that of `SUITE` with the containerd image store."""
SUITE = "forky"
HOST = Engine({})

PYTHON = f"""\
FROM {BASE_TAG}
COPY ca.pem constraints.txt pip.conf /etc/
RUN python3 -m venv /usr/local/python
ENV PATH=$PATH:/usr/local/python/bin
"""


def compose_program(version):
    prefix = kafka.cache_folder() / f"compose-{version}"
    program = prefix / "bin" / "docker-compose"
    if not program.exists():
        HOST.run(
            "micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", f"docker-compose={version}"
        )
    return program


def current_docker():
    """The folder `usr` of Debian's newer packages, which are unpacked and not installed."""
    folder = kafka.cache_folder() / f"docker-{SUITE}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=folder.parent) as name:
            work, keys = Path(name), "/usr/share/keyrings/debian-archive-keyring.gpg"
            (work / "sources.list").write_text(f"deb [signed-by={keys}] http://deb.debian.org/debian {SUITE} main\n")
            (work / "lists" / "partial").mkdir(parents=True)
            apt = ["apt-get", f"-oDir::Etc::sourcelist={work}/sources.list", "-oDir::Etc::sourceparts=-"]
            apt += [f"-oDir::State::lists={work}/lists", f"-oDir::Cache={work}"]
            HOST.run(*apt, "update")
            HOST.run(*apt, "download", "docker.io", "docker-cli", "docker-buildx", "containerd", cwd=work)
            for package in work.glob("*.deb"):
                HOST.run("dpkg", "-x", str(package), str(work / "root"))
            (work / "root").rename(folder)
    return folder / "usr"


def build_stand_ins(own, directory):
    def build(dockerfile, *names):
        (directory / "Dockerfile").write_text(dockerfile)
        own.run("docker", "build", "-q", *(f"--tag={VARIABLES[name]}" for name in names), str(directory))

    build_base(own, directory)
    shutil.copy(os.environ.get("PIP_CERT") or ssl.get_default_verify_paths().cafile, directory / "ca.pem")
    shutil.copy(LOCK, directory / "constraints.txt")
    index = f"index-url = {os.environ['PIP_INDEX_URL']}\n" if "PIP_INDEX_URL" in os.environ else ""
    settings = f"[global]\ncert = /etc/ca.pem\nconstraint = /etc/constraints.txt\ntimeout = 180\n{index}"
    (directory / "pip.conf").write_text(settings)
    build(PYTHON, "BASE_IMAGE", "SPARK_BASE_IMAGE")
    build_java_image(own, directory, "odradek-test-zookeeper:1", zookeeper_jars(), ZOOKEEPER_SCRIPT)
    # The official image declares these volumes.
    build("FROM odradek-test-zookeeper:1\nVOLUME /data /datalog /logs\n", "ZOOKEEPER_IMAGE")


@contextlib.contextmanager
def engine_with_stand_ins(kind, directory):
    """Never the machine's own engine, whose images and cluster would be replaced. Raises EngineUnavailableError."""
    for program in ("docker", "micromamba"):
        if shutil.which(program) is None:
            raise EngineUnavailableError(f"{program} is not installed")
    if HOST.run("docker", "info", check=False, timeout_s=30).returncode == 0:
        raise EngineUnavailableError("a Docker engine is running, and a second one would change its firewall rules")
    plugins, environment = [compose_program(COMPOSE[kind])], {"DOCKER_CONFIG": str(directory / "client")}
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        if kind == "current":
            usr = current_docker()
            plugins.append(usr / "libexec" / "docker" / "cli-plugins" / "docker-buildx")
            environment["PATH"] = f"{usr}/sbin:{usr}/bin:{os.environ['PATH']}"
            options = ["--feature=containerd-snapshotter=true"]
        else:
            options = [f"--storage-driver={storage_driver(Path(scratch))}"]
        (directory / "client" / "cli-plugins").mkdir(parents=True, exist_ok=True)
        for plugin in plugins:
            shutil.copy(plugin, directory / "client" / "cli-plugins")
        with own_engine(directory, options, environment) as own:
            if not own.has_image(VARIABLES["ZOOKEEPER_IMAGE"]):
                build_stand_ins(own, Path(scratch))
            yield own


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    place = Path(sys.argv[2]).absolute()
    place.mkdir(exist_ok=True)
    with contextlib.suppress(KeyboardInterrupt), engine_with_stand_ins(sys.argv[1], place) as running:
        changed = running.environment.items() - os.environ.items()
        print("export", *(f"{name}={shlex.quote(value)}" for name, value in sorted(changed)), flush=True)
        signal.pause()
