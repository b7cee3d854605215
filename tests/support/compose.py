"""The Compose files, with the variables of docker/.env filled in."""

import re

import yaml

from tests.support.paths import ROOT

DOCKER = ROOT / "docker"
VARIABLES = dict(re.findall(r"^(\w+)=(.*)$", (DOCKER / ".env").read_text(), re.MULTILINE))


def services(file):
    """Raises KeyError for a variable that docker/.env lacks."""
    text = re.sub(r"\$\$|\$\{(\w+)[^}]*\}", lambda m: VARIABLES[m[1]] if m[1] else "$", (DOCKER / file).read_text())
    return yaml.safe_load(text)["services"]
