"""The Compose files, with the variables of docker/.env filled in."""

import re

import yaml

from tests.support.paths import ROOT

DOCKER = ROOT / "docker"
VARIABLES = dict(re.findall(r"^(\w+)=(.*)$", (DOCKER / ".env").read_text(), re.MULTILINE))


def services(file, **added):
    """Raises KeyError for a variable that docker/.env lacks, except for those that only users add."""
    variables = {"no_proxy": "", "NO_PROXY": ""} | VARIABLES | added
    text = re.sub(r"\$\$|\$\{(\w+)[^}]*\}", lambda m: variables[m[1]] if m[1] else "$", (DOCKER / file).read_text())
    return yaml.safe_load(text)["services"]
