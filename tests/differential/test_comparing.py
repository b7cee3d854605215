"""The comparison notices differences, excuses only the documented ones, and shrinks sequences."""

import json

import pytest

from tests.differential import deliberate, recordings
from tests.differential.comparing import Difference, compare, shrink
from tests.differential.sequences import Sequence
from tests.support.paths import ROOT


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"UNKNOWN_MEMBER_ID"', '"FENCED_INSTANCE_ID"'),
        ('"member_epoch": ', '"member_epoch": 1'),
        ('"generation_id": ', '"generation_id": 1'),
        ('"producer_epoch": ', '"producer_epoch": 1'),
        ('"committed_offset": ', '"committed_offset": 1'),
        ('"delivery_count": ', '"delivery_count": 1'),
        ('"Stable"', '"Reconciling"'),
        ('"has_only_its_topics": true', '"has_only_its_topics": false'),
    ],
)
def test_one_changed_value_is_a_difference(old, new):
    changed = 0
    for seed in recordings.SEEDS:
        sequence, kafka = recordings.load(seed)
        text = json.dumps(kafka)
        if old in text and f"{old}-" not in text:
            assert compare(sequence, json.loads(text.replace(old, new, 1)), kafka).difference, seed
            changed += 1
    assert changed


def test_a_step_that_finishes_on_neither_broker_is_a_difference():
    stuck = [{"responses": [], "unfinished": "timed out"}]
    assert compare(Sequence("classic", [["rebalance", {}]]), stuck, stuck).difference


def test_shrinking_keeps_only_the_steps_that_matter():
    def differs(sequence):
        names = [name for name, _ in sequence.steps]
        return Difference(names.index("t"), []) if {"c", "m", "t"} <= set(names) else None

    long = Sequence("classic", [[name, {}] for name in "abcdefghijklmnopqrstuvwxyz"])
    short, difference = shrink(long, differs(long), differs)
    assert ([name for name, _ in short.steps], difference.index) == (["c", "m", "t"], 2)


def test_the_manual_lists_every_deliberate_difference():
    manual = (ROOT / "docs" / "kafka" / "kafka-4.md").read_text(encoding="utf-8")
    assert [name for name in (*deliberate.VALUES, *deliberate.DIVERGENCES) if f"| {name} |" not in manual] == []
