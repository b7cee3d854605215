"""Mutants: deliberate bugs, each with the invariant that must catch it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import wraps
from inspect import isfunction
from typing import Any

import pytest

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import CONFIG, SYNCS

Patch = pytest.MonkeyPatch
Plant = Callable[[Patch], None]


class MutantSurvived(AssertionError):
    """No seed violated the mutant's invariant."""


@dataclass(frozen=True)
class Mutant:
    plant: Plant
    invariant: Invariant
    caught_by: Any = None
    """What its simulation plays to show the bug, unless the usual drawn faults do."""

    def find(self, simulate: Callable[[int], object], seeds: Iterable[int]) -> tuple[int, InvariantBroken]:
        """The first seed that violates the invariant; one that violates another first does not count.

        Raises `MutantSurvived`, and any exception that is not a violation. Brokers do not sync unless their run or
        the mutant says so, since a sync would make up for some of the bugs.
        """
        others: dict[int, str] = {}
        with _WatchedPatch.context() as patch:
            patch.setitem(CONFIG, SYNCS, "false")
            self.plant(patch)
            for seed in seeds:
                try:
                    simulate(seed)
                except InvariantBroken as violation:
                    if violation.invariant is self.invariant:
                        return seed, violation
                    others[seed] = violation.invariant.name
                finally:
                    if patch.errors:
                        raise patch.errors[0]
        raise MutantSurvived(f"no seed violates {self.invariant.name}; other violations by seed: {others}")


class Mutations(dict[str, Mutant]):
    """By the name of the function that plants the bug; `add(invariant)` decorates such a function."""

    def add(self, invariant: Invariant, caught_by: Any = None) -> Callable[[Plant], Plant]:
        def register(plant: Plant) -> Plant:
            self[plant.__name__] = Mutant(plant, invariant, caught_by)
            return plant

        return register


class _WatchedPatch(Patch):
    """Records the errors of replacements that no longer fit the product.

    Brokers log and survive most exceptions, so a wrong signature would otherwise look like a liveness violation.
    """

    def __init__(self) -> None:
        super().__init__()
        self.errors: list[Exception] = []

    def setattr(self, *arguments: Any, **named: Any) -> None:
        super().setattr(*arguments[:-1], self._watch(arguments[-1]), **named)

    def setitem(self, mapping: Any, name: Any, value: Any) -> None:
        super().setitem(mapping, name, self._watch(value))

    def _watch(self, replacement: Any) -> Any:
        if isinstance(replacement, property):
            return property(self._watch(replacement.fget), self._watch(replacement.fset))
        if not isfunction(replacement):
            return replacement

        @wraps(replacement)
        def watched(*arguments: Any, **named: Any) -> Any:
            try:
                return replacement(*arguments, **named)
            except (TypeError, AttributeError, NameError) as error:
                self.errors.append(error)
                raise

        return watched
