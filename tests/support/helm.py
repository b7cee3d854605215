"""Helm and the other programs of Kubernetes, which are fetched once from conda-forge."""

import subprocess

from tests.reference.kafka import cache_folder
from tests.support.fetched import fetched_once
from tests.support.paths import ROOT
from tests.support.prerequisites import require

CHART = ROOT / "docker" / "chart"


def conda_programs(*packages):
    """The folder with the programs of these packages, each of the form NAME=VERSION."""
    micromamba, folder = require("micromamba"), cache_folder() / packages[0].replace("=", "-")
    command = [micromamba, "create", "-q", "-y", "-p", folder / "env", "--override-channels", "-c", "conda-forge"]
    return fetched_once(folder, lambda: subprocess.run([*command, *packages], check=True, timeout=900)) / "env" / "bin"


def helm_program():
    return conda_programs("kubernetes-helm=4.2.0") / "helm"
