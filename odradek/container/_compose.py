"""The settings of the Compose cluster, whose brokers have the folder docker/ mounted."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

from odradek.container import mounted, names
from odradek.container.plan import Plan, RefusedError

FOLDER = "/etc/odradek/compose"
"""docker/docker-compose.yml mounts it."""
_FILE = "docker/server.properties"
_OF_ONE_BROKER = ("broker.id", "node.id", "advertised.listeners")
_ASSIGNMENT = re.compile(rf"^[ \t]*(?:export[ \t]+)?({names.PREFIX}\w+)[ \t]*=(.*)$", re.MULTILINE)
_LITERAL = re.compile(r"""(["']?)([^"'$\\]*?)\1(?:\s+#.*)?""")
"""A value without the escapes and variables that only Compose can resolve."""


def apply_settings(plan: Plan) -> None:
    """The file overrides the variables, because the tracked Compose files set those."""
    folder = plan.layout.path(FOLDER)
    if not os.path.isdir(folder):
        return
    if not os.access(folder, os.X_OK):
        plan.notes.append(f"user {os.geteuid()} cannot look for {_FILE}; to use one, run `chmod o+x docker`")
        return
    path = folder / "server.properties"
    given = mounted.read_properties(_FILE, path) if os.path.lexists(path) else {}
    if own := [key for key in _OF_ONE_BROKER if key in given]:
        raise RefusedError(f"{_FILE} is for all brokers, so it cannot set {own[0]}")
    if given:
        plan.notes.append(f"{_FILE} sets {', '.join(given)}")
    plan.settings |= given
    with contextlib.suppress(OSError):  # the broker does not depend on those files
        _note_lost_variables(plan, folder)


def _note_lost_variables(plan: Plan, folder: Path) -> None:
    """Compose passes the variables of docker/.env to a new container, except those that its files set themselves."""
    services = "\n".join(map(_text, folder.glob("docker-compose*.yml")))
    preset = set(re.findall(rf"^ +({names.PREFIX}\w+):", services, re.MULTILINE))
    for name, written in dict(_ASSIGNMENT.findall(_text(folder / ".env"))).items():
        value, key = plan.environment.get(name), names.key_of(name)
        literal = _LITERAL.fullmatch(written.strip())
        if value is not None and (literal[2] == value if literal else name not in preset):
            continue
        if value is not None and name in preset:
            remedy = "each broker has its own" if key in _OF_ONE_BROKER else f"set {key} in {_FILE}"
            plan.notes.append(f"warning: {name} in docker/.env has no effect, because a Compose file sets it; {remedy}")
        else:
            plan.notes.append(f"warning: {name} in docker/.env has no effect until `docker compose up` is run again")


def _text(path: Path) -> str:
    return path.read_text("utf-8-sig", "replace")
