#!/opt/odradek/bin/python
"""The image's entry point; `odradek.container` has the logic, and docs/operations/image.md the rules.

The image also links this file to the start scripts of the other Kafka images. The functions besides `main` are for
scripts that build on this file: they translate variables to keys, without the rules of the other images.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path

from odradek.container import start
from odradek.container.configuration.names import PREFIX, is_key, key_of
from odradek.container.layout import Layout
from odradek.log.files.properties_text import parse_properties

MOUNTED = Path(os.environ.get("ODRADEK_MOUNTED", "/etc/odradek/server.properties"))
EFFECTIVE = Layout().effective
DEFAULTS = {"log.dirs": "/var/lib/odradek/data"}

__all__ = ["DEFAULTS", "EFFECTIVE", "MOUNTED", "PREFIX", "key_of", "log_directory", "properties", "with_log_directory"]


def properties(environment: Mapping[str, str], mounted: str) -> str:
    """A properties file: defaults, the mounted text, then the variables."""
    lines = [f"{key}={value}" for key, value in DEFAULTS.items()]
    lines.append(mounted.rstrip("\n"))
    for variable in filter(is_key, sorted(environment)):
        escaped = environment[variable].replace("\\", "\\\\").replace("\n", "\\n")
        lines.append(f"{key_of(variable)}={escaped}")
    return "\n".join(lines) + "\n"


def log_directory(volume: Path) -> Path:
    """The log directory in a volume. Exits if there are two."""
    from odradek.container.configuration import volumes
    from odradek.container.plan import RefusedError

    try:
        return volumes.log_directory(volume)
    except RefusedError as error:
        sys.exit(f"odradek: {error}")


def with_log_directory(text: str) -> str:
    """The properties file with `log_directory` applied, unless it sets log.dirs to a custom value."""
    volume = Path(DEFAULTS["log.dirs"])
    if Path(parse_properties(text)["log.dirs"].strip()) != volume or (found := log_directory(volume)) == volume:
        return text
    return f"{text}log.dirs={found}\n"


def main() -> None:
    """Run the broker, or the command in the arguments."""
    start.main(sys.argv[1:])


if __name__ == "__main__":
    main()
