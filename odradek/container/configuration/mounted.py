"""Configuration files that are mounted where one of the images looks for them."""

from __future__ import annotations

import os
from pathlib import Path

from odradek.container.configuration.names import SECRET_FILES
from odradek.container.plan import Plan, RefusedError, read_file, read_secret
from odradek.log.files.properties_text import parse_properties
from odradek.network.inputs.text_files import PROPERTIES

_SECRETS = "/etc/kafka/secrets"
_BITNAMI_INSTALLED = ("/opt/bitnami/kafka/config", "/opt/bitnami/kafka/conf")
_APACHE = "/mnt/shared/config"
_APACHE_INSTALLED = "/opt/kafka/config"
_UNUSED = ("/etc/kafka/server.properties", "/etc/kafka/kafka.properties")


def bitnami_directory(plan: Plan) -> str:
    return plan.variable("KAFKA_MOUNTED_CONF_DIR", "/bitnami/kafka/config")


def find_bitnami(plan: Plan, name: str) -> Path | None:
    return plan.layout.first_file(*(f"{each}/{name}" for each in (bitnami_directory(plan), *_BITNAMI_INSTALLED)))


def find(plan: Plan, name: str) -> list[Path]:
    """The files of this name in the configuration directories of all images."""
    directories = ("/etc/odradek", _APACHE, _APACHE_INSTALLED, bitnami_directory(plan), *_BITNAMI_INSTALLED)
    paths = dict.fromkeys(plan.layout.path(f"{each}/{name}") for each in directories)
    return [path for path in paths if _is_there(path)]


def _is_there(path: Path) -> bool:
    """A directory that may not be searched is an error: it may hold the settings that secure the broker."""
    try:
        path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return False
    except OSError as error:
        raise RefusedError(
            f"user {os.geteuid()} cannot look for {path}: {error.strerror}; set `user:` to the owner of the mount"
        ) from None
    return True


def read_properties(source: str, path: Path) -> dict[str, str]:
    try:
        return parse_properties(read_file(source, path, PROPERTIES))
    except ValueError as error:
        raise RefusedError(f"{path}: {error}") from None


def read_server_properties(plan: Plan) -> None:
    named = plan.variable("ODRADEK_MOUNTED")
    found = [Path(named)] if named else find(plan, "server.properties")
    if len(found) > 1:
        raise RefusedError(f"both {found[0]} and {found[1]} are mounted; remove one, or name one in ODRADEK_MOUNTED")
    if found:
        plan.mounted = found[0]
        plan.settings = read_properties("ODRADEK_MOUNTED" if named else "the mounted configuration", found[0])
    elif unused := plan.layout.first_file(*_UNUSED):
        plan.notes.append(f"{unused} is not read, as in Confluent's image; name it in ODRADEK_MOUNTED to use it")


def read_secrets_directory(plan: Plan) -> None:
    """Turn Apache's and Confluent's `*_FILENAME` and `*_CREDENTIALS` variables into settings.

    Those images read them only for a listener whose name ends in SSL, and the trust store only with client
    authentication. In other cases they are used here too, but yield to an explicit key and may be missing.
    """
    has_ssl = "SSL://" in plan.settings.get("advertised.listeners", "")
    checks_clients = plan.settings.get("ssl.client.auth", "").strip().lower() in ("required", "requested")
    for name, key in SECRET_FILES.items():
        is_required = has_ssl and (checks_clients or "truststore" not in key)
        if not plan.variable(name) or (key in plan.settings and not is_required):
            continue
        path = plan.layout.path(f"{_SECRETS}/{plan.variable(name)}")
        if os.path.isfile(path):
            plan.settings[key] = str(path) if key.endswith(".location") else read_secret(name, path)
            continue
        # Without the value: people put the password itself into *_CREDENTIALS.
        problem = f"{name} does not name a readable file in {_SECRETS}"
        if is_required or (checks_clients and "truststore" in key):
            raise RefusedError(problem)
        plan.notes.append(f"{problem}, and has no effect")


def original_of(plan: Plan, location: str) -> str:
    """Map a path back to the mounted file that Apache's or Bitnami's image would have copied to it."""
    copies = {_APACHE_INSTALLED: _APACHE, **dict.fromkeys(_BITNAMI_INSTALLED, bitnami_directory(plan))}
    for installed, mounted in copies.items():
        if location.startswith(f"{installed}/"):
            return str(plan.layout.first_file(mounted + location.removeprefix(installed), location) or location)
    return location


def locate_stores(plan: Plan) -> None:
    plan.settings |= {
        key: original_of(plan, value) for key, value in plan.settings.items() if key.endswith(".location")
    }
