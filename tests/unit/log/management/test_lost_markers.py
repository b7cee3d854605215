"""What a repair writes in the place of offsets that are given up."""

from odradek.log.integrity.scrubbing import inspect_segment
from odradek.log.management.lost_markers import with_lost_markers
from odradek.log.records.batch import HEADER
from tests.unit.log.harness import Harness, append


def test_a_run_of_lost_offsets_ends_with_an_empty_batch_without_producer_or_timestamp(tmp_path):
    log = Harness(tmp_path).open()
    append(log, b"a", b"b", b"c", epoch=7)
    log.roll()
    (batch,) = with_lost_markers(log, inspect_segment(log, 0), [range(3)], tuple, is_compacted=False)
    batch.ensure_valid()
    assert HEADER.unpack(batch.view) == (2, 49, 7, 2, batch.crc, 0, 0, -1, -1, -1, -1, -1, 0)
