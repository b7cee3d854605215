import pytest

from odradek.timer.backoff import Backoff


@pytest.mark.parametrize(
    ("backoff", "waits"),
    [
        (Backoff(100, 500), [100, 200, 400, 500, 500]),
        (Backoff(0.75, 4.0), [0.75, 1.5, 3.0, 4.0]),
        (Backoff(100, 30), [30, 30]),
        (Backoff(0, 500), [0, 0]),
    ],
)
def test_a_wait_doubles_up_to_the_limit(backoff, waits):
    assert [backoff.after(failures) for failures in range(1, len(waits) + 1)] == waits
    assert [backoff.following(last) for last in (0, *waits[:-1])] == waits


def test_any_count_of_failures_has_a_wait():
    assert Backoff(100, 500).after(0) == 100
    assert Backoff(0.5, 500.0).after(10**12) == 500
    assert Backoff(1, 2**63 - 1).after(10**12) == 2**63 - 1
