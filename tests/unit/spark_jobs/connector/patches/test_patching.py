"""A patch that does not fit a build of PySpark steps aside."""

from types import SimpleNamespace

import pytest

from odradek.spark_jobs.connector.patches.patching import Patch
from odradek.spark_jobs.options.checks import OptionError


def before(call):
    call.arguments[0].private()
    yield


def after(call):
    yield
    call.arguments[0].private()


@pytest.mark.parametrize("around", [before, after])
def test_the_function_runs_once_as_it_was_called(caplog, around):
    calls = []
    owner = SimpleNamespace(save=lambda *arguments, **keywords: calls.append((arguments, keywords)) or "saved")
    Patch("test", "Do without.").wrap(owner, "save", around)
    assert [owner.save("writer", 1, new=2) for _ in range(2)] == ["saved"] * 2
    assert calls == [(("writer", 1), {"new": 2})] * 2
    reason = "AttributeError: 'str' object has no attribute 'private'"
    assert caplog.messages == [f'Odradek\'s patch "test" does not fit this Spark ({reason}). Do without.']


def test_the_functions_own_error_is_kept():
    owner = SimpleNamespace(save=lambda _: 1 / 0)
    Patch("test", "").wrap(owner, "save", after)
    with pytest.raises(ZeroDivisionError):
        owner.save("writer")


def test_a_missing_function_is_not_added(caplog):
    Patch("test", "").wrap(owner := SimpleNamespace(), "save", before)
    assert (vars(owner), len(caplog.messages)) == ({}, 1)


def test_a_wrong_option_is_still_refused(caplog):
    def refusing(call):
        if call.argument("mode"):
            raise OptionError(call.argument("mode"))
        yield

    owner = SimpleNamespace(save=lambda writer, mode=None: pytest.fail("saved"))
    Patch("test", "").wrap(owner, "save", refusing)
    with pytest.raises(OptionError, match="wrong"):
        owner.save("writer", "wrong")
    assert caplog.messages == []
