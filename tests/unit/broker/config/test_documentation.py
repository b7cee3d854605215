from __future__ import annotations

import re
from pathlib import Path

import pytest

from odradek.broker.config import documentation, reference_page
from odradek.broker.config.documentation import cluster, coordinators, network, security, storage
from odradek.broker.config.group_config import ALL_GROUP_KEYS
from odradek.broker.config.honoured import NOT_HONOURED
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.client_metrics import CLIENT_METRICS_KEYS
from odradek.broker.config.keys.topic import TOPIC_KEYS
from tests.support.commands import run

PARTS = (cluster, coordinators, network, security, storage)


def test_every_key_has_its_text_and_no_text_is_without_a_key() -> None:
    assert documentation.BROKER.keys() == BROKER_KEYS.keys()
    assert documentation.TOPIC.keys() == TOPIC_KEYS.keys()
    assert documentation.GROUP.keys() == ALL_GROUP_KEYS.keys()
    assert documentation.CLIENT_METRICS.keys() == CLIENT_METRICS_KEYS.keys()
    for part in PARTS:
        assert not part.KEYS.keys() - BROKER_KEYS.keys()
    assert sum(len(part.KEYS) for part in PARTS) == len({name for part in PARTS for name in part.KEYS})


def test_texts_are_sentences() -> None:
    for texts in (documentation.BROKER, documentation.TOPIC, documentation.GROUP, documentation.CLIENT_METRICS):
        for name, text in texts.items():
            assert text.endswith("."), name
            assert "  " not in text, name
            assert len(text) < 500, name


def test_texts_say_what_is_not_honoured() -> None:
    assert documentation.BROKER["principal.builder.class"].endswith(
        f"Not honoured: {NOT_HONOURED['principal.builder.class'].instead}."
    )
    told = {name for name, text in documentation.BROKER.items() if "Not honoured" in text}
    assert told == NOT_HONOURED.keys()


@pytest.mark.parametrize(
    ("name", "kafka"),
    [
        ("num.io.threads", "8"),
        ("num.network.threads", "3"),
        ("socket.receive.buffer.bytes", "102400"),
    ],
)
def test_other_defaults_than_kafkas_are_told(name: str, kafka: str) -> None:
    text = documentation.BROKER[name]
    assert f"Kafka's default is {kafka}; here it is {BROKER_KEYS[name].default}" in text


def test_the_page_is_what_the_tables_say() -> None:
    written = (Path(__file__).resolve().parents[4] / "docs" / "reference" / "configuration.md").read_text(
        encoding="utf-8"
    )
    assert written == reference_page.page(), "run `make generate`"
    for name in (*BROKER_KEYS, *TOPIC_KEYS, *ALL_GROUP_KEYS, *CLIENT_METRICS_KEYS):
        assert f"`{name}`" in written


TEXTS = (documentation.BROKER, documentation.TOPIC, documentation.GROUP, documentation.CLIENT_METRICS)


def test_the_page_describes_our_keys_and_those_that_differ() -> None:
    page = reference_page.page()
    differs = re.compile(r"Kafka's default|Unless it is set|Python|odradek\.|^odradek")
    for texts in TEXTS:
        for name, text in texts.items():
            if "Not honoured" not in text and differs.search(f"{name} {text}"):
                assert text in page, name
    assert {name for texts in TEXTS for name in texts} >= reference_page.DIFFERENT


def test_explain_has_every_description() -> None:
    shown = "".join(run("configs", "explain", "*").out.split())
    assert [name for texts in TEXTS for name, text in texts.items() if "".join(text.split()) not in shown] == []


def test_explain_shows_a_key_of_each_resource_that_has_it() -> None:
    broker, topic = run("configs", "explain", "min.insync.replicas").out.split("\n\n")
    assert broker.startswith("min.insync.replicas (broker config)\n")
    assert broker.endswith("  Type: int\n  Default: 1\n  Update mode: per broker or cluster-wide")
    assert topic.startswith("min.insync.replicas (topic config)\n")
    assert topic.endswith("  Broker key: min.insync.replicas\n")


def test_explain_refuses_an_unknown_key() -> None:
    done = run("configs", "explain", "retention.ms", "retention")
    assert (done.code, done.out) == (2, "")
    assert "no config matches 'retention'" in done.err
