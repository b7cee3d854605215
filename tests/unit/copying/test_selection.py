"""The values of `--topic` and `--exclude`."""

import pytest

from odradek.client.errors import CommandError
from odradek.copying.selection import Selection

NAMES = ["orders", "orders-eu", "pii-a", "pii-b", "__consumer_offsets", "_schemas", "__amazon_msk_canary"]


@pytest.mark.parametrize(
    ("named", "excluded", "expected"),
    [
        ([], [], "orders orders-eu pii-a pii-b"),
        (["*"], [], "orders orders-eu pii-a pii-b"),
        (["orders"], [], "orders"),
        (["orders*"], [], "orders orders-eu"),
        (["orders, pii-a", "missing"], [], "missing orders pii-a"),
        ([], ["pii-a,pii-b"], "orders orders-eu"),
        (["pii-*", "orders"], ["pii-b"], "orders pii-a"),
        (["orders"], ["o*"], ""),
        (["_*"], [], ""),
    ],
)
def test_which_topics_are_chosen(named, excluded, expected):
    assert sorted(Selection.of(named, excluded).among(NAMES)) == expected.split()


@pytest.mark.parametrize("entry", ["", "a,", "*-pii", "a*b", "a**", "a b", "pii-?"])
def test_a_malformed_entry_is_refused(entry):
    for named, excluded, option in [([entry], [], "--topic"), ([], [entry], "--exclude")]:
        with pytest.raises(CommandError, match=f"{option} .* is neither") as raised:
            Selection.of(named, excluded)
        assert raised.value.exit_code == 2


def test_an_internal_topic_cannot_be_named():
    with pytest.raises(CommandError, match="__consumer_offsets is internal"):
        Selection.of(["__consumer_offsets"])


def test_entries_that_match_nothing_are_found():
    selection = Selection.of(["orders*", "users*", "missing"], ["pii-*", "pii", "orders"])
    assert (selection.idle_patterns(NAMES), selection.idle_exclusions(NAMES)) == (["users*"], ["pii"])


def test_the_spelling_does_not_make_another_selection():
    assert Selection.of(["a,b"], ["c"]) == Selection.of(["b", "a", "a"], [" c"])
