"""Odradek's image, built by the manual's command on the stand-in for its base, and Kubernetes' pause image."""

import hashlib
import os
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

from tests.docker.engine import (
    BASE_TAG,
    Engine,
    build_base,
    build_wheelhouse,
    own_engine,
    remove_wheelhouse,
    storage_driver,
)
from tests.kubernetes.node import PAUSE_IMAGE
from tests.operations.pages import page_text
from tests.reference.kafka import cache_folder
from tests.support.fetched import fetched_once
from tests.support.house import PACKAGES
from tests.support.paths import LOCK, ROOT

OTHER_TAG = "other"
_WITHOUT_NETWORK = ["--bridge=none", "--iptables=false", "--ip-forward=false", "--ip-masq=false"]


def archive():
    """The file with both images. It is built again when a source has changed, and replaces the earlier one."""
    (command,) = (line for line in page_text("kubernetes.md").splitlines() if line.startswith("    docker build"))
    sources = [*PACKAGES, "*_odradek*.py", "hatch_build.py", "pyproject.toml", "docker/Dockerfile", str(LOCK)]
    listing = ["git", "ls-files", "-zco", "--exclude-standard", *sources, ":(glob)docker/*.py", "docker/*.sh"]
    digest = hashlib.sha256(command.encode())
    for name in sorted(Engine({}).run(*listing).stdout.split("\0")):
        if (ROOT / name).is_file():
            digest.update(name.encode() + (ROOT / name).read_bytes())
    folder = cache_folder() / "kubernetes-images" / digest.hexdigest()[:16]
    return fetched_once(folder, lambda: _build(shlex.split(command), folder)) / "images.tar"


def _build(command, folder):
    for earlier in set(folder.parent.iterdir()) - {folder}:
        shutil.rmtree(earlier)
    os.environ.setdefault("ODRADEK_OBJECTS", str(cache_folder() / "objects"))
    build_wheelhouse(sys.executable, extra="security,oauth,regex,zookeeper-sasl,s3,schemas")
    # The layers stay in the cache. The engine's sockets need a short path.
    layers = cache_folder() / "kubernetes-layers"
    layers.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        (work / "data").symlink_to(layers)
        with own_engine(work, [*_WITHOUT_NETWORK, f"--storage-driver={storage_driver(work)}"], {}) as docker:
            build_base(docker, work)
            offline = ["--network=none", f"--build-arg=BASE_IMAGE={BASE_TAG}", "--build-arg=PIP_ARGS=--no-index"]
            docker.run(*command, *offline, f"--tag=odradek:{OTHER_TAG}", timeout_s=1200)
            (work / "pause").mkdir()
            (work / "pause" / "Dockerfile").write_text(f'FROM {BASE_TAG}\nENTRYPOINT ["sleep", "infinity"]\n')
            docker.run("docker", "build", "--network=none", f"--tag={PAUSE_IMAGE}", str(work / "pause"))
            docker.run("docker", "save", f"--output={folder / 'images.tar'}", "odradek", PAUSE_IMAGE)
            docker.run("docker", "image", "prune", "--force", "--filter=until=24h")
    remove_wheelhouse("wheelhouse")
