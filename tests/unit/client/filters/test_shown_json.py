"""A search finds JSON as it is stored and as it is shown, and nothing else."""

import json

import pytest

from odradek.broker.console.records.values import Decoder

VALUE = {"name": "Müller 😀", "path": "a,b \\u00fc", "items": [{"id": 10**30}, [], {}], "hidden": "\u202e"}
SHOWN = json.dumps(VALUE, indent=2, ensure_ascii=False).replace("\u202e", "\\u202e")


@pytest.mark.parametrize("stored", [json.dumps(VALUE, separators=(",", ":")), json.dumps(VALUE, indent="\t")])
def test_every_shown_line_is_found(stored):
    contains, lines = Decoder("auto").contains, SHOWN.splitlines()
    for wanted in (*lines, *map(str.strip, lines), SHOWN, " ".join(lines), "M\\u00fcller", "ü"):
        assert contains(stored.encode(), wanted), wanted
    for absent in ("a, b", "b ü", "Müller  😀", '"id": 2', "\u202e"):
        assert not contains(stored.encode(), absent), absent


def test_text_is_searched_as_it_is():
    assert not Decoder("text").contains(rb'{"a":"\u00fc"}', "ü")
