"""A change is made once for each id."""

import threading

import pytest

from odradek.broker.console.access import Problem
from odradek.broker.console.api.once import MAX_REMEMBERED, Once
from odradek.broker.console.question import Question
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import ConnectionFailed


def change(change_id):
    return Question({"change_id": change_id})


def test_only_the_last_changes_are_remembered():
    made = []
    make = Once().only(lambda *_: made.append(1) or {"number": len(made)})
    assert [make(None, change(each))["number"] for each in ("a", "a", "", "", "b", "a")] == [1, 1, 2, 3, 4, 1]
    for number in range(MAX_REMEMBERED - 1):
        make(None, change(str(number)))
    assert make(None, change("b")) == {"number": 4}
    assert make(None, change("a")) == {"number": len(made)}


def test_a_repetition_waits_for_the_change_in_progress():
    began, may_end, made = threading.Event(), threading.Event(), []

    def slow(*_):
        made.append(1)
        began.set()
        assert may_end.wait(30)
        return {}

    make = Once().only(slow)
    first, second = (threading.Thread(target=make, args=(None, change("a"))) for _ in range(2))
    first.start()
    assert began.wait(30)
    second.start()
    second.join(0.05)
    may_end.set()
    first.join()
    second.join()
    assert made == [1]


@pytest.mark.parametrize("error", [ConnectionFailed("closed"), ApiError(ErrorCode.REQUEST_TIMED_OUT)])
def test_a_change_without_a_response_has_an_unknown_outcome_and_may_be_repeated(error):
    errors = [error]

    def fail_once(*_):
        if errors:
            raise errors.pop()
        return {}

    make = Once().only(fail_once)
    with pytest.raises(Problem) as raised:
        make(None, change("a"))
    assert (raised.value.code, make(None, change("a"))) == ("unknown", {})
