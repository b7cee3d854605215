"""Checks options: their names against the table, and their numbers."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Mapping

from odradek.spark_jobs.options.table import TABLE
from odradek.spark_jobs.options.table.rows import Taken


class OptionError(ValueError):
    """An option is missing, unknown in its place, or has a value it can't have."""


def check_names(given: Iterable[str], where: str) -> None:
    """Raise OptionError unless every (lower-cased) name is an option that is taken there: ``R``, ``S`` or ``W``.

    All that is wrong is told at once, so that a query is moved in one step.
    """
    known = {option.name.lower() for option in TABLE if not option.name.endswith("*")}
    refused = {
        option.name.lower(): option for option in TABLE if option.taken is Taken.REFUSED and where in option.where
    }
    wrong = []
    for name in sorted(each for each in set(given) if not each.startswith("kafka.config.providers.")):
        prefix = ".".join([*name.split(".")[:2], "*"])
        option = refused.get(name) or (refused.get(prefix) if name not in known else None)
        if option is not None:
            wrong.append(f"option {name} is not supported: {option.why}")
        elif name not in known:
            wrong.append(f"option {name} is not known{_nearest(name, where)}")
    if wrong:
        raise OptionError("; ".join(wrong))


def ignored_options(given: Iterable[str], where: str) -> list[str]:
    """A warning for each of Kafka's client options that is accepted there and has no effect."""
    found = []
    for name in sorted({each.lower() for each in given}):
        rows = [option for option in TABLE if option.name == name and name.startswith("kafka.")]
        here = next((option for option in rows if where in option.where), None)
        if here is not None and here.taken is Taken.IGNORED:
            found.append(f"option {name} is ignored: {here.why}")
        elif here is None and rows:
            found.append(f"option {name} is ignored: it does not apply to {'writes' if where == 'W' else 'reads'}")
    return found


def _nearest(name: str, where: str) -> str:
    """The option that was probably meant, in words."""
    names = {o.name.lower(): o.name for o in TABLE if o.taken is not Taken.REFUSED and where in o.where}
    plain = {each.removeprefix("kafka."): each for each in names}
    close = difflib.get_close_matches(name, names, 1) or [
        plain[each] for each in difflib.get_close_matches(name.removeprefix("kafka."), plain, 1)
    ]
    return f"; did you mean {names[close[0]]}?" if close else ""


def check_definition(options: Mapping[str, str], format_name: str) -> None:
    """Raise OptionError if Spark asks for the columns of a catalog table, whose options name their provider."""
    if options.get("provider", "").lower() == format_name:
        raise OptionError(_advice(format_name))


def check_read(options: Mapping[str, str], format_name: str) -> None:
    """Raise OptionError for a read without options. A table with a list of columns is created without a check."""
    if not options:
        raise OptionError(f"the read has no options. {_advice(format_name)}")


def _advice(format_name: str) -> str:
    name = format_name if format_name.isidentifier() else f"`{format_name}`"
    return (
        "CREATE TABLE is not supported, because Spark does not pass a table's options to a Python data source; "
        f"use CREATE TEMPORARY VIEW name USING {name} OPTIONS (...)"
    )


def is_number(text: str) -> bool:
    """Digits only. `int` rejects some of those: superscripts, and more than 4,300."""
    try:
        int(text)
    except ValueError:
        return False
    return text.isdigit()


def positive(given: Mapping[str, str], name: str) -> int | None:
    """A positive integer of lower-cased options, None without it. Raises OptionError."""
    text = given.get(name.lower())
    if text is None:
        return None
    if is_number(text.strip()) and int(text) > 0:
        return int(text)
    raise OptionError(f"option {name} is {text!r}; expected a positive integer")


def count(given: Mapping[str, str], name: str, default: int) -> int:
    """A non-negative integer of lower-cased options. Raises OptionError."""
    text = given.get(name.lower())
    if text is None:
        return default
    if is_number(text.strip()):
        return int(text)
    raise OptionError(f"option {name} is {text!r}; expected an integer of at least 0")
