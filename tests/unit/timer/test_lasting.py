import math

import pytest

from odradek.timer.clock import ManualClock
from odradek.timer.lasting import Lasting


@pytest.fixture
def clock():
    return ManualClock()


def test_a_condition_is_told_once_when_it_has_lasted(clock):
    lasting = Lasting(clock.monotonic_ms, 100)
    for elapsed_ms, is_new in ((0, False), (99, False), (1, True), (0, False), (10**9, False)):
        clock.advance(elapsed_ms)
        assert lasting.is_new("subject") is is_new


def test_after_its_end_a_condition_must_last_anew(clock):
    lasting = Lasting(clock.monotonic_ms, 100)
    for _ in range(2):
        assert lasting.note("subject") == 0
        clock.advance(100)
        assert (lasting.note("subject"), lasting.is_new("subject")) == (100, True)
        lasting.end("subject")


def test_it_is_told_again_when_it_changes_or_after_a_while(clock):
    lasting = Lasting(clock.monotonic_ms, 0, again_ms=1_000)
    for elapsed_ms, what, is_new in ((0, "a", True), (1, "b", True), (999, "b", False), (1, "b", True)):
        clock.advance(elapsed_ms)
        assert lasting.is_new("subject", what) is is_new


def test_the_caller_may_know_how_long_it_has_lasted(clock):
    lasting = Lasting(clock.monotonic_ms, 100)
    assert [lasting.is_new("subject", lasted_ms=each) for each in (99, 100, 101)] == [False, True, False]
    assert lasting.new_among(["subject", "other"], math.inf) == ["other"]


def test_those_that_are_left_out_are_over(clock):
    lasting = Lasting(clock.monotonic_ms, 100)
    for subjects, new in (("ab", ""), ("bc", "b"), ("abc", "c"), ("a", "a"), ("b", ""), ("b", "b")):
        assert lasting.new_among(subjects) == list(new)
        clock.advance(100)


def test_none_of_many_is_told_twice(clock):
    lasting, many = Lasting(clock.monotonic_ms, 0), range(5_000)
    assert (lasting.new_among(many), lasting.new_among(many)) == (list(many), [])
