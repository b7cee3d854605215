"""Deadlines, outcomes and the bound that all causes share."""

import gc
import weakref
from unittest.mock import Mock

import pytest

from odradek.broker.requests.conversion_queue import Conversion
from odradek.broker.requests.parking import MAX_BYTES, REQUEST_BYTES, Cause
from tests.unit.broker.requests.parked import manual_purgatory, open_parking

MIB = 1 << 20


class Sent:
    def __init__(self, size=0):
        self.size, self.parsed, self.ends = size, None, []

    def dispatch_again(self):
        self.ends.append("dispatched")

    def close_connection(self):
        self.ends.append("closed")


def fill(parking, cause, size=MIB - REQUEST_BYTES):
    parked = []
    while wait := parking.admit(request := Sent(size), cause, {cause: lambda: False}):
        wait.park(request)
        parked.append(request)
    return parked


def test_a_request_returns_once_when_all_its_tests_pass():
    parking, request, ended = open_parking(), Sent(), set()
    parking.admit(request, Cause.HOLD, {"a": lambda: "a" in ended, "b": lambda: "b" in ended}).park(request)
    for key, ends in (("b", []), ("a", ["dispatched"]), ("a", ["dispatched"])):
        ended.add(key)
        parking.wake(key)
        assert (request.ends, parking.counts[Cause.HOLD]) == (ends, 1 - len(ends))


def test_at_the_deadline_the_outcome_hears_what_has_lasted():
    purgatory, request, outcome = manual_purgatory(), Sent(), Mock()
    lasting = {"late": lambda: False}
    open_parking(purgatory).admit(request, Cause.DISK, {"over": lambda: True, **lasting}, 100, outcome).park(request)
    for ms, calls in ((99, []), (1, [((request, lasting),)])):
        purgatory.timer.clock.advance(ms)
        purgatory.step()
        assert outcome.call_args_list == calls


@pytest.mark.parametrize("first", Cause)
def test_no_cause_starves_another_and_all_stay_within_the_bound(first):
    parking, causes = open_parking(), [first, *(each for each in Cause if each is not first)]
    assert [len(fill(parking, each)) for each in causes] == [64, 32, 16, 8, 4, 2, 1]
    assert not any(fill(parking, each) for each in causes)
    for each in causes:
        parking.release(each)
    assert len(fill(parking, causes[-1])) * MIB == MAX_BYTES // 2


def test_a_huge_request_waits_alone_and_leaves_the_others_their_room():
    parking = open_parking()
    assert (len(fill(parking, Cause.DISK, MAX_BYTES)), len(fill(parking, Cause.HOLD))) == (1, 32)


def test_a_wait_whose_room_has_gone_ends_at_once():
    parking, request = open_parking(), Sent(MIB)
    wait = parking.admit(request, Cause.HOLD, {"key": lambda: False})
    parked = fill(parking, Cause.HOLD)
    wait.park(request)
    assert (request.ends, parking.counts[Cause.HOLD]) == (["dispatched"], len(parked))


def test_a_request_that_has_left_is_not_kept_alive():
    purgatory, request = manual_purgatory(), Sent()
    parking = open_parking(purgatory)
    parking.admit(request, Cause.DISK, {"key": lambda request=request: bool(request.ends)}, 1).park(request)
    purgatory.timer.clock.advance(1)
    purgatory.step()
    left = weakref.ref(request)
    del request
    gc.collect()
    assert (left(), purgatory.watched) == (None, 1)


@pytest.mark.parametrize(("is_taken", "fails"), [(True, False), (True, True), (False, False)])
def test_a_conversion_is_a_cause(is_taken, fails):
    parking, request, job, queued = open_parking(), Sent(), Mock(), []
    Conversion(parking, lambda *both: queued.extend(both) or is_taken, job).park(request)
    assert parking.counts[Cause.CONVERSION] == is_taken
    if is_taken:
        queued[fails](None)
    assert request.ends == ["closed" if is_taken and fails else "dispatched"]
    assert (job.called, parking.counts[Cause.CONVERSION]) == (is_taken and not fails, 0)
