"""Data that only looks as if it named a schema."""

import contextlib

import pytest

from odradek.broker.console.records.registry_values import RegistryDecoder, RegistryLookups
from odradek.broker.console.records.values import Decoder
from odradek.broker.console.schemas.reasons import Owners
from odradek.broker.console.schemas.worker import SchemaWorker
from odradek.client.filters.record_filter import NotSearchable
from tests.support.schema_registries import folder, framed

TIME = (1_800_000_000_000).to_bytes(8)
NUMBER, TWO_NUMBERS, LONG = framed(1, b"\x04aX"), framed(1, b"\x14ten digits"), framed(1, b"\x20sixteen of these")


@pytest.fixture(scope="module")
def worker(tmp_path_factory):
    registry = folder(tmp_path_factory.mktemp("registry"), {"1.avsc": '"string"'})
    with contextlib.closing(SchemaWorker(registry, deadline_ms=120_000, record_ms=120_000)) as made:
        yield made


def shown(lookups, data, part="value", is_explicit=False):
    lookups.prepare([data])
    return RegistryDecoder(lookups, is_explicit=is_explicit, part=part).part(data, 100)["form"]


@pytest.mark.parametrize("subject", ["orders-value", "com.example.Order"])
def test_another_subjects_schema_decodes_only_values_that_are_too_long_for_numbers(worker, subject):
    lookups = RegistryLookups(worker, lambda frames: [Owners([subject])] * len(frames), "dlq.orders")
    assert (shown(lookups, LONG), shown(lookups, NUMBER), lookups.failure) == ("avro", "hex", None)
    assert RegistryDecoder(lookups, is_explicit=False).json_text(LONG) == '"sixteen of these"'
    assert {shown(lookups, TWO_NUMBERS), shown(lookups, LONG, "key"), shown(lookups, LONG + b"!")} == {"hex"}
    assert "choose Schema registry" in lookups.failure
    assert RegistryDecoder(lookups, is_explicit=False).contains(LONG + b"!", "65 21")


def test_without_an_authorizer_only_doubtful_data_needs_the_subjects(worker):
    def failing(frames):
        asked.extend(frames)
        return [Owners(refusal="HTTP 404")] * len(frames)

    asked, lookups = [], RegistryLookups(worker, failing, "orders", is_restricted=False)
    assert (shown(lookups, LONG), shown(lookups, TIME, "key"), asked) == ("avro", "hex", [])
    assert (shown(lookups, NUMBER, "key", is_explicit=True), lookups.failure) == ("avro", None)
    assert (shown(lookups, NUMBER, "key"), lookups.failure) == ("hex", "HTTP 404")


def test_an_unknown_id_means_plain_bytes_unless_the_registry_was_chosen(worker):
    lookups = RegistryLookups(worker)
    guessing, chosen = (RegistryDecoder(lookups, is_explicit=each) for each in (False, True))
    assert guessing.part(TIME, 100) == Decoder("hex").part(TIME, 100)
    assert [guessing.contains(TIME, text) for text in ("01 a3 18", "01 a3 19")] == [True, False]
    assert lookups.failure is None
    assert chosen.part(TIME, 100)["problem"] == lookups.failure == "the registry has no schema 107288"
    for decoder, data in ((chosen, TIME), (guessing, framed(1, b"\x7e"))):
        with pytest.raises(NotSearchable):
            decoder.contains(data, "other")


@pytest.mark.parametrize(
    ("form", "data", "is_found"), [("auto", b"\0A", True), ("hex", b"A", True), ("auto", b"A", False)]
)
def test_bytes_are_found_by_their_hex_only_where_that_is_shown(form, data, is_found):
    assert Decoder(form).contains(data, "41") is is_found
