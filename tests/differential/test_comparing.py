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


MISSING, EMPTY = {"group": {"error_code": "GROUP_ID_NOT_FOUND"}}, {"group": {"group_state": "Empty"}}


@pytest.mark.parametrize(
    ("step", "ours", "kafka", "is_excused"),
    [
        ("fetch_offsets", {}, EMPTY, True),
        ("delete_group", {"responses": [{"error_code": "GROUP_ID_NOT_FOUND"}]}, {}, True),
        ("classic_join", {"group": {"group_state": "Stable"}}, {}, True),
        ("list_groups", {"responses": [{}]}, {"responses": [{"groups": [{"group_id": "g"}]}], **EMPTY}, True),
        ("fetch_offsets", EMPTY, {}, False),
        ("fetch_offsets", {"offsets": {"committed_offset": 7}}, EMPTY, False),
        ("list_groups", {"responses": [{"error_code": "NOT_COORDINATOR"}]}, EMPTY, False),
        ("classic_join", {}, {"group": {"group_state": "Stable"}}, False),
        ("classic_join", {"group": {"group_state": "Stable"}, "responses": [{"generation_id": 2}]}, {}, False),
    ],
)
def test_a_refused_commit_excuses_only_the_group_that_kafka_keeps(step, ours, kafka, is_excused):
    refused = {"responses": [{"error_code": "OFFSET_METADATA_TOO_LARGE"}], **MISSING}
    transcripts = ([refused, {"responses": [], **each}] for each in (ours, kafka))
    outcome = compare(Sequence("classic", [["commit", {}], [step, {}]]), *transcripts)
    assert (outcome.difference is None) == is_excused


def test_shrinking_keeps_only_the_steps_that_matter():
    def differs(sequence):
        names = [name for name, _ in sequence.steps]
        return Difference(names.index("t"), []) if {"c", "m", "t"} <= set(names) else None

    long = Sequence("classic", [[name, {}] for name in "abcdefghijklmnopqrstuvwxyz"])
    short, difference = shrink(long, differs(long), differs)
    assert ([name for name, _ in short.steps], difference.index) == (["c", "m", "t"], 2)


def test_the_manual_lists_every_deliberate_difference():
    manual = (ROOT / "docs" / "kafka" / "differences.md").read_text(encoding="utf-8")
    assert [name for name in (*deliberate.VALUES, *deliberate.DIVERGENCES) if f"| {name} |" not in manual] == []
