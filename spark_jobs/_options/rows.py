"""The rows of the table of options, with one constructor for each kind of support."""

from enum import Enum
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
    are the defaults, and ``why`` is the description, or the reason for ignoring or refusing the option."""

    name: str
    where: str
    connector: str
    ours: str
    taken: Taken
    why: str = ""


def same(name: str, where: str, default: str, why: str) -> Option:
    return Option(name, where, default, default, Taken.HONOURED, why)


def differs(name: str, where: str, connector: str, default: str, why: str) -> Option:
    return Option(name, where, connector, default, Taken.DIFFERENT, why)


def ours(name: str, where: str, default: str, why: str) -> Option:
    return Option(name, where, "-", default, Taken.OURS, why)


def needless(name: str, where: str, connector: str, default: str, why: str) -> Option:
    return Option(name, where, connector, default, Taken.NEEDLESS, why)
