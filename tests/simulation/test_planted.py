"""Every mutant still fits the product, and only a violation of its own invariant counts as catching it."""

from __future__ import annotations

import contextlib
from importlib import import_module
from inspect import isfunction, signature
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.planted import Mutant, MutantSurvived, Patch

MODULES = sorted(
    f"{file.parent.name}.{file.stem}"
    for file in Path(__file__).parent.glob("*/*muta*.py")
    if not file.name.startswith("test_")
)
PRODUCT = SimpleNamespace(flush=lambda offset: offset)
MUTANT = Mutant(lambda patch: patch.setattr(PRODUCT, "flush", lambda: None), Invariant.DURABILITY)


class SignaturePatch(Patch):
    """Refuses a replacement that does not take the arguments which the original requires."""

    def setattr(self, target, name, value, raising=True):
        original = getattr(target, name, None)
        if isfunction(original) and isfunction(value):
            required = [each for each in signature(original).parameters.values() if each.default is each.empty]
            positional = [each for each in required if each.kind <= each.POSITIONAL_OR_KEYWORD]
            named = {each.name: each for each in required if each.kind is each.KEYWORD_ONLY}
            signature(value).bind_partial(*positional, **named)
        super().setattr(target, name, value, raising)


@pytest.mark.parametrize("module", MODULES)
def test_every_mutant_fits_the_product(module):
    """Most mutants run only in the long tier, or by hand. This finds a renamed target at once."""
    mutations = import_module(f"{__package__}.{module}").MUTATIONS
    assert mutations
    for name, entry in mutations.items():
        with SignaturePatch.context() as patch:
            (entry if isinstance(entry, Mutant) else entry[0]).plant(patch)
            assert patch._setattr or patch._setitem, f"{name} changes nothing"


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
