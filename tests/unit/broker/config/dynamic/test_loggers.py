from __future__ import annotations

import logging
import re

import pytest

from odradek.broker.config.dynamic import loggers
from odradek.network.protocol.errors import ApiError
from tests.support.house import FOLDERS
from tests.support.paths import ROOT

# A library's, three that are named by constants, and one that Kafka's own log4j.properties sets but nothing writes to.
WITHOUT_LITERAL = {
    "kazoo",
    "kafka.request.logger",
    "kafka.authorizer.logger",
    "odradek.audit.logger",
    "network.server.requests.channel",
}


def test_every_name_stands_for_a_logger_that_is_used() -> None:
    source = "".join(path.read_text() for folder in FOLDERS for path in (ROOT / folder).rglob("*.py"))
    used = {*WITHOUT_LITERAL, *re.findall(r'getLogger\("([\w.]+)"\)', source)}
    for names in loggers.KAFKA_LOGGERS.values():
        for name in names:
            assert any(f"{each}.".startswith(f"{name}.") for each in used), name


def test_a_level_of_kafkas_name_is_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    api, dispatcher = logging.getLogger("broker.api"), logging.getLogger("broker.requests")
    monkeypatch.setattr(api, "level", logging.NOTSET)
    monkeypatch.setattr(dispatcher, "level", logging.NOTSET)
    loggers.set_level("kafka.server.KafkaApis", "TRACE")
    assert api.isEnabledFor(logging.DEBUG - 5)
    assert dispatcher.level == api.level
    assert loggers.levels()["kafka.server.KafkaApis"] == loggers.levels()["broker.api"] == "TRACE"
    loggers.set_level("kafka.server.KafkaApis", None)
    assert api.level == logging.NOTSET
    assert loggers.levels()["broker.api"] == loggers.levels()["root"]


@pytest.mark.parametrize(
    ("level", "shown"),
    [(logging.DEBUG - 9, "TRACE"), (logging.INFO + 3, "INFO"), (logging.CRITICAL, "FATAL"), (logging.WARNING, "WARN")],
)
def test_levels_between(level: int, shown: str) -> None:
    made = logging.getLogger("test.of.levels")
    made.setLevel(level)
    assert loggers.levels()["test.of.levels"] == shown


def test_unknown_ones() -> None:
    with pytest.raises(ApiError, match=r"Logger no\.such does not exist!"):
        loggers.check("no.such")
    with pytest.raises(ApiError, match="Cannot set the log level of root to debug"):
        loggers.check_level("root", "debug")
