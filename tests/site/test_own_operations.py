"""The table of Odradek's own operations in `internals.md` is complete."""

import re

from odradek.network.protocol.replica_tags import TAG
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/development/internals.md").read_text(encoding="utf-8")
ROWS = re.findall(r"^\| .*", PAGE.partition("## Odradek's own operations")[2].partition("\n## ")[0], re.MULTILINE)
NAMED = set(re.findall(r"`(\w+)`", "\n".join(ROWS)))


def sources(pattern):
    return [file.read_text(encoding="utf-8") for file in ROOT.glob(pattern)]


def test_every_message_of_a_tagged_field_is_named():
    messages = set(re.findall(r"^class (\w+)\(Message", "".join(sources("network/protocol/*_tags.py")), re.MULTILINE))
    assert messages
    assert messages - NAMED == set()


def test_every_own_field_of_a_request_is_named():
    requests = re.findall(r"\(Request, .*?\n\n\n", "".join(sources("network/protocol/messages/*.py")), re.DOTALL)
    tagged = re.findall(r"^    (\w+): .*\btag=(\d+)", "".join(requests), re.MULTILINE)
    fields = {name for name, tag in tagged if int(tag) >= TAG}
    assert fields
    assert fields - NAMED == set()


def test_every_request_whose_handler_reads_a_tag_has_a_row():
    handlers = [text for text in sources("broker/api/*.py") if re.search(r"\b(is_tagged|carried)\(", text)]
    requests = {re.match(r'"""(\w+)', text)[1] for text in handlers}
    assert requests
    assert requests - {re.match(r"\| (\w*)", row)[1] for row in ROWS} == set()
