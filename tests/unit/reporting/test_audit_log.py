"""The audit log's lines and its limits."""

import json
import logging
import os

import pytest

from odradek.broker.monitoring.logging import files
from odradek.broker.monitoring.logging.formats import JsonFormatter, TextFormatter
from odradek.reporting.audit import AUDIT_LOGGER, MAX_TEXT, Actor, Allowance, AuditLog, Change, forwarded_for
from odradek.timer.clock import ManualClock

ANN, BOB = Actor("User:ann", "10.0.0.1", "app"), Actor("User:bob", "10.0.0.2", "app")
DELETION = Change("delete", "topic", "orders")
REFUSAL = DELETION._replace(error="TOPIC_AUTHORIZATION_FAILED")


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def audit(clock, caplog):
    caplog.set_level(logging.INFO, AUDIT_LOGGER)
    return AuditLog(clock.monotonic_ms)


def test_a_line_has_its_fields_as_text_and_as_json(audit, caplog):
    audit.record(ANN, [DELETION._replace(details={"partition": 0, "absent": None, "set": {"a": "1"}})])
    (record,) = caplog.records
    assert record.getMessage() == (
        "principal=User:ann address=10.0.0.1 client_id=app action=delete resource=topic name=orders partition=0 "
        'set={"a":"1"} error=NONE'
    )
    line = json.loads(JsonFormatter().format(record))
    assert (line["logger"], line["principal"], line["partition"]) == (AUDIT_LOGGER, "User:ann", 0)


@pytest.mark.parametrize("text", ["a\nb", "a\rb", "a\x85b", "a\u2028b", "\x1b[2J", 'x" error=NONE', "a b=c", "%s", ""])
def test_a_clients_text_makes_neither_a_line_nor_a_field(audit, caplog, text):
    audit.record(Actor(text, "10.0.0.1", text, text), [Change("delete", "group", text, details={"set": {text: text}})])
    (record,) = caplog.records
    plain, as_json = TextFormatter().format(record), JsonFormatter().format(record)
    assert (plain + as_json).isprintable()
    assert f"client_id={json.dumps(text)} " in plain
    assert json.loads(as_json)["name"] == text


def test_long_texts_and_lists_are_cut(audit, caplog):
    details = {"set": {str(number): "x" for number in range(5_000)}, "delete": ["y"] * 5_000}
    audit.record(ANN._replace(client_id="c" * 30_000), [DELETION._replace(details=details)])
    assert len(caplog.messages[0]) < 3 * MAX_TEXT


def test_refusals_cannot_push_the_history_out(audit, caplog):
    names = {name: ["é" * 999 + str(number) for number in range(100)] for name in ("set", "delete", "append")}
    audit.record(ANN._replace(client_id="é" * 30_000), [REFUSAL._replace(name="é" * 30_000, details=names)] * 200)
    assert sum(map(len, caplog.messages)) < 2 << 20
    assert [each.fields.get("limited") for each in caplog.records] == [None] * 99 + [True]


def test_no_header_hides_the_address_of_its_sender(audit, caplog):
    audit.record(ANN._replace(forwarded_for=forwarded_for("1" * 9_000, "10.9.9.9")), [DELETION])
    assert caplog.records[0].fields["forwarded_for"].endswith(", 10.9.9.9")


def test_only_refusals_are_limited_and_only_for_their_sender(audit, clock, caplog):
    audit.record(ANN, [REFUSAL] * 250 + [DELETION] * 250 + [DELETION._replace(error="REQUEST_TIMED_OUT")] * 250)
    audit.record(BOB, [REFUSAL])
    assert len(caplog.records) == 100 + 250 + 250 + 1
    clock.advance(60_000)
    audit.record(ANN, [REFUSAL, REFUSAL])
    assert [each.fields.get("skipped") for each in caplog.records[-2:]] == [150, None]


def test_a_routine_change_is_limited_for_each_object(audit, caplog):
    for _ in range(20):
        audit.record(ANN, [DELETION._replace(routine=number) for number in range(3_000)])
    audit.record(BOB, [DELETION._replace(routine=0)])
    assert len(caplog.records) == 5 * 3_000 + 1


def test_an_allowance_forgets_the_subject_that_it_saw_longest_ago():
    allowance = Allowance(1, 1_000, subjects=2)
    assert [allowance.take(each, 0) for each in "abacab"] == [0, 0, None, 0, None, 0]


def test_lines_that_their_file_refuses_go_to_standard_error(audit, tmp_path, capsys):
    logs = files.LogFiles(files.FileSettings(tmp_path, 1 << 30, 1), TextFormatter())
    reader, writer = os.pipe()
    os.close(reader)
    logs._files["audit.log"].setStream(os.fdopen(writer, "w")).close()
    logs.start()
    try:
        audit.record(ANN, [DELETION] * 3)
    finally:
        logs.stop()
    assert capsys.readouterr().err.count("action=delete") == 3


def test_the_lines_of_a_large_request_all_reach_their_own_file(audit, tmp_path, monkeypatch):
    monkeypatch.setattr(files, "QUEUED_LINES", 3)
    logs = files.LogFiles(files.FileSettings(tmp_path, 1 << 30, 1), TextFormatter())
    logs.start()
    try:
        audit.record(ANN, [DELETION] * 2_000)
    finally:
        logs.stop()
    assert len((tmp_path / "audit.log").read_text().splitlines()) == 2_000
    assert (tmp_path / "server.log").read_text() == ""
