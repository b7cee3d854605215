"""Only a violation of a mutant's own invariant counts as catching it."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace

import pytest

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.planted import Mutant, MutantSurvived

PRODUCT = SimpleNamespace(flush=lambda offset: offset)
MUTANT = Mutant(lambda patch: patch.setattr(PRODUCT, "flush", lambda: None), Invariant.DURABILITY)


def test_another_invariant_does_not_count():
    def simulate(seed):
        raise InvariantBroken(Invariant.DURABILITY if seed == 2 else Invariant.RESTART, "detail")

    assert MUTANT.find(simulate, range(4))[0] == 2
    with pytest.raises(MutantSurvived, match=r"DURABILITY.*RESTART"):
        MUTANT.find(simulate, range(2))


@pytest.mark.parametrize("kind", [AssertionError, KeyError])
def test_another_exception_is_a_failure(kind):
    def simulate(seed):
        raise kind("in the simulator")

    with pytest.raises(kind, match="in the simulator"):
        MUTANT.find(simulate, range(1))


def test_a_violation_caused_by_a_wrong_signature_is_a_failure():
    def simulate(seed):
        with contextlib.suppress(Exception):
            PRODUCT.flush(1)
        raise InvariantBroken(Invariant.DURABILITY, "nothing was flushed")

    with pytest.raises(TypeError, match="positional"):
        MUTANT.find(simulate, range(1))
    assert PRODUCT.flush(1) == 1
