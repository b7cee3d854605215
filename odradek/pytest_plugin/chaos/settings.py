"""What the options, the ini keys and the marker ask of chaos. The functions raise `pytest.UsageError`."""

from __future__ import annotations

import difflib
import os
import re
from typing import Final, NamedTuple

import pytest

from odradek.dev.faults.kinds import DEFAULT, NAMES, SETS, is_all_spared

EVERY_KIND: Final = "1-5"
"""These seeds give each kind of fault to a test's first request; see `Family.turns`."""
_MAX_SEEDS: Final = 1_000
_CLIENT: Final = "client:"


class Choice(NamedTuple):
    """The faults that a test may get, as the fields of `odradek.dev.faults.chaos.Run`."""

    chosen: tuple[str, ...] = (DEFAULT,)
    spared: tuple[str, ...] = ()
    spared_clients: tuple[str, ...] = ()

    @property
    def is_empty(self) -> bool:
        return is_all_spared(self.chosen, self.spared)

    def amended(self, faults: object = (), spare: object = ()) -> Choice:
        """Return a changed choice: `faults` replaces the chosen kinds, and `spare` adds to what is spared."""
        words = _words(spare)
        clients = [each for each in words if each.startswith(_CLIENT)]
        return Choice(
            tuple(map(_known, _words(faults))) or self.chosen,
            (*self.spared, *(_known(each) for each in words if each not in clients)),
            (*self.spared_clients, *(each.removeprefix(_CLIENT).strip() for each in clients)),
        )

    def for_test(self, item: pytest.Item) -> Choice:
        """The choice under the markers of a test's module, class, function and parameters, in that order."""
        choice = self
        for marker in (each for node in item.listchain() for each in node.own_markers if each.name == "kafka_chaos"):
            if marker.args or not marker.kwargs or marker.kwargs.keys() - {"faults", "spare"}:
                raise pytest.UsageError('@pytest.mark.kafka_chaos takes faults=... and spare=..., as in spare="all"')
            choice = choice.amended(**marker.kwargs)
        return choice


def choice_of(config: pytest.Config) -> Choice:
    """An option replaces the ini key of its name."""
    names = "kafka_chaos_faults", "kafka_chaos_spare"
    return Choice().amended(*(config.getoption(each) or _ini(config, each) for each in names))


def is_typed(config: pytest.Config) -> bool:
    """Say whether the command line asks for chaos, rather than an ini key, `addopts` or the environment."""
    return any(str(each).partition("=")[0] == "--kafka-chaos" for each in config.invocation_params.args)


def seeds_of(config: pytest.Config, text: str) -> list[str]:
    """Return the seeds, unless the option lacks them and has taken the path that follows it."""
    path, given = text.partition("::")[0], config.invocation_params
    is_own_word = text in given.args and not text.isdecimal()
    if path.endswith(".py") or (is_own_word and os.path.exists(given.dir / path)):
        raise pytest.UsageError(f"--kafka-chaos needs a seed, but got the path {text}; write --kafka-chaos=1 {text}")
    return seeds_in(text)


def seeds_in(text: str) -> list[str]:
    """The seeds of a list such as `1-5,9`. Any other text is one seed."""
    seeds: list[str] = []
    for word in _words(text) or [text]:
        span = re.fullmatch(r"(\d{1,18})-(\d{1,18})", word)
        numbers = range(int(span[1]), int(span[2]) + 1) if span else ()
        seeds += [str(each) for each in numbers[: _MAX_SEEDS + 1]] or [word]
        if len(seeds) > _MAX_SEEDS:
            raise pytest.UsageError(f"--kafka-chaos takes at most {_MAX_SEEDS:,} seeds")
    return list(dict.fromkeys(seeds))


def limit_of(config: pytest.Config, name: str) -> int:
    if not re.fullmatch(r"[1-9]\d{0,8}", text := str(_ini(config, name))):
        raise pytest.UsageError(f"{name} must be a positive integer, not {text!r}")
    return int(text)


def _ini(config: pytest.Config, name: str) -> object:
    try:
        return config.getini(name)
    except (TypeError, ValueError) as error:
        raise pytest.UsageError(f"{name}: {error}") from None


def _words(given: object) -> list[str]:
    texts = list(given) if isinstance(given, list | tuple | set | frozenset) else [given]
    if not all(isinstance(each, str) for each in texts):
        raise pytest.UsageError(f"kafka chaos: kinds of fault must be a string or a list of strings, not {given!r}")
    return [word.strip() for each in texts for word in str(each).split(",") if word.strip()]


def _known(word: str) -> str:
    known = [*SETS, *sorted(NAMES)]
    if word in known:
        return word
    close = difflib.get_close_matches(word, known, 1)
    hint = f"did you mean {close[0]}?" if close else f"use {', '.join(known)}, or spare {_CLIENT}ID"
    raise pytest.UsageError(f"kafka chaos: there is no kind of fault {word!r}; {hint}")
