"""Data that only looks as if it named a schema."""

import contextlib

import pytest

from odradek.broker.console.records.registry_values import RegistryDecoder, RegistryLookups
from odradek.broker.console.records.values import Decoder
from odradek.broker.console.schemas.worker import SchemaWorker
from odradek.client.filters.record_filter import NotSearchable
from tests.support.schema_registries import folder, framed

TIME = (1_800_000_000_000).to_bytes(8)


def test_an_unknown_id_means_plain_bytes_unless_the_registry_was_chosen(tmp_path):
    registry = folder(tmp_path, {"1.avsc": '"string"'})
    with contextlib.closing(SchemaWorker(registry, deadline_ms=120_000, record_ms=120_000)) as worker:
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
