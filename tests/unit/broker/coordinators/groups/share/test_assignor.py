"""The assignor of share groups."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from odradek.broker.coordinators.groups.assignment.assignors.spec import AssignorMember
from odradek.broker.coordinators.groups.share.assignor import assign_shared


def assign(subscriptions, counts, before=None):
    members = {
        name: AssignorMember(frozenset(topics), (before or {}).get(name, frozenset()))
        for name, topics in subscriptions.items()
    }
    return assign_shared(members, {topic: range(count) for topic, count in counts.items()})


def everybody(count):
    return {f"m{number}": [b"t"] for number in range(count)}


@pytest.mark.parametrize("seed", range(10))
def test_it_stays_balanced_and_settles_whatever_changes(seed):
    chance, assigned = random.Random(seed), {}
    for _ in range(50):
        names, partitions = chance.sample(range(16), chance.randint(1, 16)), chance.randint(1, 12)
        members = {f"m{name}": [b"t"] for name in names}
        assigned = assign(members, {b"t": partitions}, assigned)
        sizes = [len(share) for share in assigned.values()]
        assert 1 <= min(sizes) >= max(sizes) - 1
        holders = Counter(each.partition for share in assigned.values() for each in share)
        assert holders == dict.fromkeys(range(partitions), -(-len(members) // partitions))
        assert assign(members, {b"t": partitions}, assigned) == assigned


def test_a_join_or_a_leave_moves_only_what_it_must():
    before = assign(everybody(199), {b"t": 1000})
    after = assign(everybody(200), {b"t": 1000}, before)
    assert all(after[name] <= share for name, share in before.items())
    assert {len(share) for share in after.values()} == {5}
    again = assign(everybody(199), {b"t": 1000}, after)
    assert all(after[name] <= share for name, share in again.items())


def test_members_get_only_their_topics_and_some_of_each():
    subscriptions = {"a": [b"x"], "b": [b"x", b"y"], "c": [b"y", b"z"], "idle": []}
    assigned = assign(subscriptions, {b"x": 4, b"y": 1, b"z": 2})
    assert {name: Counter(each.topic_id for each in share) for name, share in assigned.items()} == {
        "a": {b"x": 2},
        "b": {b"x": 2, b"y": 1},
        "c": {b"y": 1, b"z": 2},
        "idle": {},
    }
