"""The rule of isolation, without a broker. All times are seconds."""

from random import Random

import pytest

from odradek.broker.replication.leader.deadlines import FOREVER_NS, NEVER_NS, Signs, deadlines_of, updated

S = 10**9


@pytest.mark.parametrize(
    ("session", "heard", "missed", "expected"),
    [
        pytest.param(18, 200, 101.5, (101.5, 106, 118), id="ZooKeeper responds"),
        pytest.param(18, 95, 101.5, (101.5, 106, 113), id="a cut between two pings"),
        pytest.param(18, 82, 101.5, (101.5, 106, 106), id="ZooKeeper was lost first"),
        pytest.param(6, 0, 101.5, (101.5, 102, 103), id="a short session"),
        pytest.param(18, 100, 160, (101.5, 106, 161.5), id="a thaw"),
    ],
)
def test_the_deadlines_after_a_sign(session, heard, missed, expected):
    signs = Signs(100 * S, 100 * S, heard * S, int(missed * S))
    assert tuple(each / S for each in deadlines_of(signs, session * 1000)) == expected


def test_a_new_leader_holds_at_once_but_is_as_patient_as_after_a_sign():
    found = deadlines_of(updated(None, NEVER_NS, 100 * S, 100 * S, 18_000), 18_000)
    assert (found.writes_ns < 0, found.offsets_ns < 0, found.connections_ns) == (True, True, 118 * S)


def test_a_voided_sign_ends_the_lease_but_not_the_patience():
    confirmed = updated(None, 100 * S, 100 * S, 100 * S, 18_000)
    assert deadlines_of(confirmed, 18_000).connections_ns >= FOREVER_NS
    found = deadlines_of(updated(confirmed, NEVER_NS, 101 * S, 101 * S, 18_000), 18_000)
    assert (found.writes_ns < 0, found.connections_ns) == (True, 118 * S)


@pytest.mark.parametrize("seed", range(20))
def test_isolation_needs_a_silence_and_only_a_sign_ends_it(seed):
    random, signs, is_isolated = Random(seed), None, False
    session_ms = random.choice((3_000, 6_000, 18_000))
    session_ns, now_ns, sign_ns, heard_ns = session_ms * 10**6, 0, 0, 0
    for _ in range(100):
        has_signs, is_heard = random.random() < 0.3, random.random() < 0.3
        for _ in range(random.randrange(40)):
            now_ns += S // 4
            sign_ns, heard_ns = now_ns if has_signs else sign_ns, now_ns if is_heard else heard_ns
            if signs is None:
                sign_ns = heard_ns = now_ns
            signs = updated(signs, sign_ns, heard_ns, now_ns, session_ms)
            without_ns = now_ns - sign_ns
            is_due = without_ns >= session_ns or (now_ns - heard_ns >= session_ns and without_ns >= session_ns // 3)
            is_isolated = not has_signs and (is_isolated or (is_due and without_ns >= 3 * S))
            assert (now_ns >= deadlines_of(signs, session_ms).connections_ns) == is_isolated
