"""The model without Kafka or HTTP: records of other registries, and ids under compaction."""

import json
import random

import pytest

from odradek.registry import rules, settings
from odradek.registry.errors import RestError
from odradek.registry.records import Key, Reference, Schema
from odradek.registry.state import State
from tests import sized
from tests.registry.topics import CONFLUENT, EXPECTED, KARAPACE, REDPANDA, encoded


class Log:
    """A topic, and the state of an instance that has read all of it."""

    def __init__(self, records=()):
        self.records, self.state = {}, State()
        for key, value in records:
            self.append(key, value)

    def append(self, key, value):
        offset = self.end = getattr(self, "end", -1) + 1
        self.records[offset] = key, value
        self.state.apply(offset, key, value)

    def commit(self, change):
        for each in change.records:
            self.append(*each)
        return change.response

    def register(self, subject, text):
        return self.commit(rules.register(self.state, subject, Schema("AVRO", text), rules.Wanted()))["id"]

    def compact_and_restart(self):
        """Keep the last record of each key, unless it is a tombstone."""
        last = {key: offset for offset, (key, _) in self.records.items()}
        self.records = {o: (key, value) for o, (key, value) in self.records.items() if last[key] == o and value}
        self.state = State()
        for offset, record in self.records.items():
            self.state.apply(offset, *record)


def contents(state):
    return {(v.subject, v.version): (v.id, v.deleted) for each in state.subjects.values() for v in each.values()}


@pytest.mark.parametrize("records", [CONFLUENT, KARAPACE, REDPANDA], ids=["Confluent", "Karapace", "Redpanda"])
def test_another_registrys_topic_opens_with_its_ids_and_its_schemas_can_be_erased(records):
    log = Log(encoded(records))
    assert contents(log.state) == EXPECTED
    assert [each.schema.text for each in log.state.with_id(".", 2)] == ['"long"']
    assert [settings.config_of(log.state, each)["compatibilityLevel"] for each in ("a", "b")] == ["NONE", "FULL"]
    for each in log.state.unrecorded_ids():
        log.append(*each)
    log.compact_and_restart()
    assert contents(log.state) == EXPECTED
    assert log.register("new", '"bytes"') == 5

    for permanent in (False, True):
        log.commit(rules.delete_subject(log.state, "a", permanent=permanent))
    log.compact_and_restart()
    assert set(log.state.subjects) == {"b", "new"}
    assert set(log.state.configs) == {""}


def test_records_are_written_in_confluents_format():
    log = Log()
    log.register("part", '"int"')
    schema = Schema("JSON", "{}", (Reference("p", "part", 1),))
    log.commit(rules.register(log.state, "é", schema, rules.Wanted()))
    log.commit(settings.set_config(log.state, "", {"compatibility": "FULL"}))
    log.commit(rules.delete_subject(log.state, "é", permanent=False))
    log.commit(settings.set_mode(log.state, "é", {"mode": "READONLY"}, force=False))
    references = [{"name": "p", "subject": "part", "version": 1}]
    assert [(key.decode(), json.loads(value)) for key, value in log.records.values()][1:] == [
        (
            '{"keytype":"SCHEMA","subject":"é","version":1,"magic":1}',
            {"subject": "é", "version": 1, "id": 2, "schemaType": "JSON", "references": references, "schema": "{}"}
            | {"deleted": False},
        ),
        ('{"keytype":"CONFIG","magic":0}', {"compatibilityLevel": "FULL"}),
        ('{"keytype":"DELETE_SUBJECT","subject":"é","magic":0}', {"subject": "é", "version": 1}),
        ('{"keytype":"MODE","subject":"é","magic":0}', {"subject": "é", "mode": "READONLY"}),
    ]


def test_clearing_a_subject_drops_only_its_soft_deleted_versions():
    log = Log(encoded(CONFLUENT))
    for subject in ("a", "b"):
        log.append(Key("CLEAR_SUBJECT", subject).encoded(), json.dumps({"subject": subject}).encode())
    assert contents(log.state) == {("a", 1): (1, False), ("a", 2): (2, False)}


def test_a_step_for_one_subject_does_not_walk_the_others():
    class Unwalkable(dict):
        def __iter__(self):
            raise AssertionError("a topic with such a step for each subject would take quadratic time")

    log = Log(encoded(CONFLUENT))
    log.state.subjects = Unwalkable(log.state.subjects)
    log.append(Key("CLEAR_SUBJECT", "b").encoded(), b'{"subject":"b"}')
    assert log.commit(settings.set_mode(log.state, "b", {"mode": "IMPORT"}, force=False)) == {"mode": "IMPORT"}
    with pytest.raises(RestError, match="already has schemas"):
        settings.set_mode(log.state, "a", {"mode": "IMPORT"}, force=False)


SCHEMA_KEY = Key("SCHEMA", "a", 1).encoded()


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (None, b"{}"),
        (b"\xff", b"{}"),
        (b"[]", None),
        (b"[" * 100_000, None),
        (b'{"keytype":"SCHEMA","subject":"a"}', None),
        (SCHEMA_KEY, b"null"),
        (SCHEMA_KEY, b'{"id":"1","schema":"{}"}'),
        (SCHEMA_KEY, b'{"id":1}'),
        (SCHEMA_KEY, b'{"id":1,"schema":"{}","references":[1]}'),
        (SCHEMA_KEY, b'{"id":1,"schema":"{}","deleted":"yes"}'),
        (b'{"keytype":"CONFIG","subject":"a"}', b'{"compatibilityLevel":1}'),
        (b'{"keytype":"MODE"}', b"[]"),
        (b'{"keytype":"DELETE_SUBJECT","subject":"a"}', b"{}"),
    ],
    ids=lambda each: repr(each)[:40],
)
def test_a_malformed_record_is_skipped(key, value):
    log = Log(encoded(CONFLUENT))
    configs = dict(log.state.configs)
    log.append(key, value)
    assert (contents(log.state), log.state.configs, log.state.modes, log.state.skipped) == (EXPECTED, configs, {}, 1)


@pytest.mark.parametrize("seed", sized.seeds(20))
def test_compaction_and_restarts_change_nothing_and_no_id_is_reused(seed):
    chance, log, owners = random.Random(seed), Log(), {}
    for _ in range(200):
        context = chance.choice(["", ":.eu:"])
        subject, step, permanent = context + chance.choice("abc"), chance.random(), chance.random() < 0.5
        try:
            if step < 0.3:
                text = f'"{chance.randrange(30)}"'
                assert owners.setdefault((context, log.register(subject, text)), text) == text
            elif step < 0.6:
                log.commit(rules.delete_version(log.state, subject, chance.choice([1, 2, -1]), permanent=permanent))
            elif step < 0.85:
                log.commit(rules.delete_subject(log.state, subject, permanent=permanent))
            else:
                before = contents(log.state)
                log.compact_and_restart()
                assert contents(log.state) == before
        except RestError as error:
            assert error.status == 404  # noqa: PT017
    assert len(owners) > 20
