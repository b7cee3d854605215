"""Reads options whose values are integers."""

from collections.abc import Mapping

from odradek.spark_jobs.option_table import OptionError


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
