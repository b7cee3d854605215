"""What the earlier versions of a subject say about one place in a record.

A call is refused if a dropped field returns on which the earlier versions disagree.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from odradek.schemas.errors import MissingPackageError, UnsupportedSchemaError
from odradek.schemas.registry.client import Schema

T = TypeVar("T")
U = TypeVar("U")

_OWN_SCHEMA = "or choose the schema yourself with version= or schema="


@dataclass(frozen=True)
class Earlier(Generic[T]):
    """A version's schema, or a part of it. Lists of them have the newest version first."""

    version: int
    part: T
    is_deleted: bool = False
    is_latest: bool = False

    def at(self, part: U) -> Earlier[U]:
        return Earlier(self.version, part, self.is_deleted, self.is_latest)

    def __str__(self) -> str:
        return f"{'the soft-deleted ' * self.is_deleted}version {self.version}"


def within(earlier: Iterable[Earlier[T]], parts: Callable[..., Iterable[U]], *arguments: Any) -> list[Earlier[U]]:
    """Descend in each version to the parts that the function finds."""
    return [each.at(part) for each in earlier for part in parts(each.part, *arguments)]


def parsed(versions: Iterable[Earlier[Schema]], parse: Callable[[Schema], T]) -> list[Earlier[T]]:
    """Parse each version's schema. A version that cannot be parsed raises ValueError, unless it is deleted."""
    found = []
    for each in versions:
        try:
            found.append(each.at(parse(each.part)))
        except MissingPackageError:
            raise
        except UnsupportedSchemaError as error:
            if not each.is_deleted:
                raise ValueError(f"{each} cannot be compared with it ({error}); delete it, {_OWN_SCHEMA}") from None
    return found


def latest(earlier: Sequence[Earlier[T]]) -> Sequence[Earlier[T]]:
    """Select the latest version's. A field that stays as it is there gives no reader anything new to misread."""
    return [each for each in earlier if each.is_latest]


def binding(earlier: Sequence[Earlier[T]]) -> Sequence[Earlier[T]]:
    """Select those that a field must agree with.

    Deleting a version settles a conflict. Its records may remain, so it still counts if no other has the field.
    """
    return [each for each in earlier if not each.is_deleted] or earlier[:1]


def agreed(earlier: Sequence[Earlier[T]], what: str) -> T:
    """Return the part that all versions have in common. Raises ValueError if they differ."""
    newest = earlier[0]
    for each in earlier:
        if each.part != newest.part:
            raise ValueError(
                f"its {what} is {each.part} in {each} and {newest.part} in {newest}, so the readers of one would get "
                f"another value; rename it, delete the versions that nobody reads with, {_OWN_SCHEMA}"
            )
    return newest.part


def misread(own: str, version: Earlier[Any], theirs: str) -> ValueError:
    return ValueError(
        f"it is {own} in the column and {theirs} in {version}, so readers would get another value; cast it to the "
        "earlier type, rename it, or pass a schema of your own with schema="
    )
