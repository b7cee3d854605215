"""The settings of the Compose cluster, whose brokers have the folder docker/ mounted."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

from odradek.container.configuration import mounted, names, volumes
from odradek.container.layout import Layout
from odradek.container.plan import Plan, RefusedError, items
from odradek.log.files.properties_text import parse_properties
from odradek.network.config_providers import ProviderError, resolve

FOLDER = "/etc/odradek/compose"
"""docker/docker-compose.yml mounts it."""
_FILE = "docker/server.properties"
_PASSWORDS = "/security/passwords.properties"
_OF_ONE_BROKER = ("broker.id", "node.id", "advertised.listeners")
_ASSIGNMENT = re.compile(r"^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=(.*)$", re.MULTILINE)
_LITERAL = re.compile(r"""(["']?)([^"'$\\]*?)\1(?:\s+#.*)?""")
"""A value without the escapes and variables that only Compose can resolve."""
_TEMPORARY = ("/tmp", "/dev", "/dev/shm")
"""Where a broker has a tmpfs that nobody chose for records. One that is mounted elsewhere may be a volume."""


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
        lines = dict(_ASSIGNMENT.findall(_text(folder / ".env")))
        _note_lost_variables(plan, folder, lines)
        _note_lost_hosts(plan, lines)


def refuse_to_open(plan: Plan) -> None:
    """Raise `RefusedError` if the cluster has been secured, and this broker is started without the secure overlay."""
    is_secured = os.path.isdir(plan.layout.path(FOLDER)) and os.path.exists(plan.layout.path(_PASSWORDS))
    has_logins = "SASL_" in plan.settings.get("listener.security.protocol.map", "").upper()
    if is_secured and not has_logins and plan.environment.get("OPEN_SECURED_DATA") != "true":
        raise RefusedError(
            "this is the data of a secured cluster, which everybody could read without a login; start it with "
            "`make cluster-secure`, open it on purpose with `OPEN_SECURED_DATA=true docker compose up`, or delete it "
            "with `make cluster-down KEEP_DATA=no`"
        )


def avoid_tmpfs(plan: Plan) -> None:
    """Replaces log directories that a stop would erase, such as Kafka's default, with the broker's volume."""
    if not os.path.isdir(plan.layout.path(FOLDER)):
        return
    key = "log.dirs" if plan.settings.get("log.dirs", "").strip() else "log.dir"
    try:
        given = items(resolve(plan.settings, parse_properties, plan.environment).get(key, ""))
    except ProviderError:
        return  # the broker refuses to start, and says why
    lost = [each for each in given if _is_temporary(plan.layout, each)]
    if not lost:
        return
    plan.notes.append(
        f"warning: {key} names {', '.join(lost)}, on a tmpfs that is erased when the container stops; "
        "the broker uses its volume instead"
    )
    kept, own = [each for each in given if each not in lost], plan.layout.path(volumes.OWN)
    if not kept:
        plan.settings.pop("log.dir", None)  # `volumes.choose` then finds the data of earlier starts
    elif not any(_real(each).is_relative_to(_real(own)) for each in kept):  # log directories cannot be nested
        kept.append(str(volumes.log_directory(own)))
    plan.settings["log.dirs"] = ",".join(kept)


def _is_temporary(layout: Layout, directory: str) -> bool:
    types = layout.file_systems()
    around = [name for name in types if _real(directory).is_relative_to(_real(layout.root) / name.lstrip("/"))]
    nearest = max(around, key=len, default="/")
    return nearest in _TEMPORARY and types[nearest] == "tmpfs"


def _real(path: str | Path) -> Path:
    return Path(os.path.realpath(path))


def _note_lost_variables(plan: Plan, folder: Path, lines: dict[str, str]) -> None:
    """Warn of the variables in docker/.env that have not reached this container.

    Compose passes the variables of docker/.env to a new container, except those that its files set themselves.
    """
    services = "\n".join(map(_text, folder.glob("docker-compose*.yml")))
    preset = set(re.findall(rf"^ +({names.PREFIX}\w+):", services, re.MULTILINE))
    for name, written in lines.items():
        if not name.startswith(names.PREFIX):
            continue
        value, key = plan.environment.get(name), names.key_of(name)
        literal = _LITERAL.fullmatch(written.strip())
        if value is not None and (literal[2] == value if literal else name not in preset):
            continue
        if value is not None and name in preset:
            remedy = "each broker has its own" if key in _OF_ONE_BROKER else f"set {key} in {_FILE}"
            plan.notes.append(f"warning: {name} in docker/.env has no effect, because a Compose file sets it; {remedy}")
        else:
            plan.notes.append(f"warning: {name} in docker/.env has no effect until `docker compose up` is run again")


def _note_lost_hosts(plan: Plan, lines: dict[str, str]) -> None:
    """Warn if the `no_proxy` hosts in docker/.env have not reached this container.

    Compose adds the user's hosts to the cluster's by substitution, in which the shell overrides docker/.env.
    """
    for name in ("no_proxy", "NO_PROXY"):
        literal = _LITERAL.fullmatch(lines.get(name, "").strip())
        if literal and not set(items(literal[2])) <= set(items(plan.environment.get(name, ""))):
            plan.notes.append(
                f"warning: {name} in docker/.env has no effect until `docker compose up` is run again, "
                f"without another {name} in the shell or an including project"
            )


def _text(path: Path) -> str:
    return path.read_text("utf-8-sig", "replace")
