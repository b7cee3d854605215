"""What a container will run. Each step of `planning` adds to it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from odradek.container.layout import Layout
from odradek.network.inputs.text_files import Syntax, TextError, read_text


class RefusedError(Exception):
    """The container must not start. The message has the cause and the remedy, and never a secret."""


class Image(Enum):
    """The image that a service was written for, where that changes what its variables mean."""

    STANDARD = "Apache, Confluent or Odradek"
    BITNAMI = "Bitnami"
    WURSTMEISTER = "wurstmeister"


class Topic(NamedTuple):
    """A topic to create at the start."""

    name: str
    partitions: int
    replicas: int
    config: dict[str, str]


@dataclass(repr=False)  # it holds passwords
class Plan:
    layout: Layout
    environment: Mapping[str, str]
    variables: dict[str, str]
    """The environment without service links, and with the values of files and commands."""
    image: Image = Image.STANDARD
    mounted: Path | None = None
    """The mounted server.properties."""
    settings: dict[str, str] = field(default_factory=dict)
    """The broker's configuration."""
    files: dict[Path, str] = field(default_factory=dict)
    """Other files to generate."""
    exports: dict[str, str] = field(default_factory=dict)
    """Changes to the broker's environment."""
    notes: list[str] = field(default_factory=list)
    """Lines for the container's log."""
    embedded: bool = False
    """Whether the container runs its own ZooKeeper."""
    cluster_id: str | None = None
    scram_users: dict[str, str] = field(default_factory=dict)
    keeps_changed_users: bool = False
    """Whether `scram_users` are written only into a new cluster, and not at every start."""
    topics: list[Topic] = field(default_factory=list)
    is_kraft: bool = False
    """Whether the service was written as a KRaft node."""

    def variable(self, name: str, default: str = "") -> str:
        """An empty variable counts as unset, as in the other images."""
        return self.variables.get(name) or default

    def choice(self, name: str, default: str, allowed: tuple[str, ...]) -> str:
        value = self.variable(name, default).strip()
        for each in allowed:
            if each.lower() == value.lower():
                return each
        raise RefusedError(f"{name} must be one of {', '.join(allowed)}")

    def flag(self, name: str, *, default: bool) -> bool:
        yes = ("yes", "true", "1")
        return self.choice(name, "yes" if default else "no", (*yes, "no", "false", "0")) in yes

    def add_defaults(self, defaults: dict[str, str]) -> None:
        self.settings = defaults | self.settings


def read_file(source: str, path: str | Path, syntax: Syntax | None = None) -> str:
    """The text of a file; `source` is what named it. Raises `RefusedError`."""
    try:
        return read_text(path, syntax)
    except (OSError, TextError) as error:
        raise RefusedError(f"{source}: cannot read {path}: {getattr(error, 'strerror', None) or error}") from None


def read_secret(source: str, path: str | Path) -> str:
    """Like `read_file`, without the final line break and the blank lines after it."""
    lines = read_file(source, path).split("\n")
    while len(lines) > 1 and not lines[-1].strip():
        lines.pop()
    return "\n".join(lines)


def items(text: str) -> list[str]:
    """The entries of a comma-separated list."""
    return [item.strip() for item in text.split(",") if item.strip()]


def has_placeholder(text: str) -> bool:
    """Whether the value refers to a config provider, which only the broker resolves."""
    return "${" in text
