"""The assignors of ``odradek consume``, on the examples in the documentation of Kafka's Java consumer."""

from odradek.cli.records.consuming.member import by_range, by_round_robin


def shares(assignor, members, counts):
    found = {}
    for member, partition in assignor({name: frozenset(topics) for name, topics in members.items()}, counts):
        found.setdefault(member, []).append(str(partition))
    return found


def test_range():
    assert shares(by_range, {"0": "ab", "1": "ab"}, {"a": 3, "b": 3}) == {
        "0": ["a-0", "a-1", "b-0", "b-1"],
        "1": ["a-2", "b-2"],
    }
    assert shares(by_range, {"0": "a", "1": "b", "2": "b"}, {"a": 2, "b": 1}) == {"0": ["a-0", "a-1"], "1": ["b-0"]}


def test_round_robin():
    assert shares(by_round_robin, {"0": "a", "1": "ab", "2": "abc"}, {"a": 1, "b": 2, "c": 3}) == {
        "0": ["a-0"],
        "1": ["b-0"],
        "2": ["b-1", "c-0", "c-1", "c-2"],
    }
