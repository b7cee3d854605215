"""The topics that a user has chosen for a backup, a restore or a move."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from odradek.client.errors import CommandError
from odradek.copying.topics import is_internal

_PATTERN = re.compile(r"[A-Za-z0-9._-]+\*?|\*")


@dataclass(frozen=True)
class Selection:
    """The topics that are `named`, or else all, without the `excluded` ones. Each entry may end with `*`."""

    named: frozenset[str] = frozenset()
    excluded: frozenset[str] = frozenset()

    @classmethod
    def of(cls, named: Iterable[str], excluded: Iterable[str] = ()) -> Selection:
        """Parse the values of `--topic` and `--exclude`, which are lists with commas. Raises CommandError."""
        selection = cls(_entries("--topic", named), _entries("--exclude", excluded))
        for name in sorted(filter(is_internal, selection.named)):
            raise CommandError(f"topic {name} is internal, and is not copied as records", exit_code=2)
        return selection

    def __str__(self) -> str:
        chosen = ",".join(sorted(self.named)) or "all topics"
        return f"{chosen} without {','.join(sorted(self.excluded))}" if self.excluded else chosen

    def __contains__(self, name: object) -> bool:
        """Whether the entries choose this name. They may also choose that of an internal topic."""
        return (not self.named or _is_among(str(name), self.named)) and not _is_among(str(name), self.excluded)

    @property
    def is_partial(self) -> bool:
        """Whether it stands for some topics, and not for a cluster."""
        return bool(self.named)

    def among(self, names: Iterable[str]) -> set[str]:
        """Return the chosen names that are not internal. One that is named in full need not be among `names`."""
        candidates = {*names, *(each for each in self.named if not each.endswith("*"))}
        return {name for name in candidates if name in self and not is_internal(name)}

    def idle_patterns(self, names: Collection[str]) -> list[str]:
        """Return the `named` entries with a star that match none of the names."""
        return unmatched({each for each in self.named if each.endswith("*")}, names)

    def idle_exclusions(self, names: Collection[str]) -> list[str]:
        """Return the `excluded` entries that match none of the names."""
        return unmatched(self.excluded, names)


def _entries(option: str, values: Iterable[str]) -> frozenset[str]:
    entries = frozenset(each.strip() for value in values for each in value.split(","))
    for each in sorted(entries):
        if not _PATTERN.fullmatch(each):
            raise CommandError(f"{option} {each!r} is neither a topic's name nor a prefix that ends with *", 2)
    return entries


def _is_among(name: str, entries: Collection[str]) -> bool:
    return name in entries or any(f"{name[:end]}*" in entries for end in range(len(name) + 1))


def unmatched(entries: Iterable[str], names: Collection[str]) -> list[str]:
    """Return the names and patterns that match none of these names."""

    def matches(entry: str) -> bool:
        return any(name.startswith(entry[:-1]) for name in names) if entry.endswith("*") else entry in names

    return sorted(each for each in entries if not matches(each))
