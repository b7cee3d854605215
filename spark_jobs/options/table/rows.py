"""The rows of the table of options, with one constructor for each kind of support."""

from enum import Enum
from functools import partial
from typing import NamedTuple


class Taken(Enum):
    """What happens to an option."""

    HONOURED = "same"
    DIFFERENT = "differs"
    OURS = "Odradek only"
    NEEDLESS = "accepted, no effect"
    IGNORED = "ignored with a warning"
    REFUSED = "refused"


class Option(NamedTuple):
    """A row of the table. ``where`` holds R for batch reads, S for streams and W for writes. ``connector`` and ``ours``
    are the defaults, and ``why`` is the description, or as a clause the reason why the option has no effect."""

    name: str
    where: str
    connector: str
    ours: str
    taken: Taken
    why: str = ""


def _row(taken: Taken, name: str, where: str, default: str, why: str, *, connector: str | None = None) -> Option:
    """Build a row of the table. ``connector`` is the connector's default, if that is another."""
    return Option(name, where, connector or default, default, taken, why)


same = partial(_row, Taken.HONOURED)
differs = partial(_row, Taken.DIFFERENT)
needless = partial(_row, Taken.NEEDLESS)
ours = partial(_row, Taken.OURS, connector="-")
