"""Recompression on append and by the cleaner, against independent codecs."""

import pytest

from odradek.log.cleaner.cleanable import cleanable_offsets, log_to_clean
from odradek.log.cleaner.cleaning_pass import Cleaner
from odradek.log.config import LogConfig
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.compression.codecs import Codec
from tests.support.appends import append_as_leader
from tests.support.codec_cases import CODEC_LEVELS, CODECS, compressed_batch, independent_values, record_values
from tests.support.wire import batch
from tests.unit.log.harness import Harness


def stored(harness):
    return b"".join(path.read_bytes() for path in sorted(harness.partition_dir.glob("*.log")))


@pytest.mark.parametrize(("codec", "level"), CODEC_LEVELS)
def test_append_converts_every_codec_to_the_topic_codec(tmp_path, codec, level):
    levels = {} if level is None else {f"compression_{codec.config_name}_level": level}
    harness = Harness(tmp_path, LogConfig(compression_type=codec.config_name, **levels))
    log = harness.open()
    values = record_values(level)
    for source in Codec:
        for value in values:
            sent = compressed_batch(batch([value]), source) if source in CODECS else batch([value])
            append_as_leader(log, sent, 0, AppendOrigin.CLIENT)
    harness.stop(log)
    assert independent_values(stored(harness), codec) == values * len(Codec)


@pytest.mark.parametrize(("codec", "level"), CODEC_LEVELS)
def test_the_cleaner_rewrites_batches_without_changing_values(tmp_path, codec, level):
    harness = Harness(tmp_path, LogConfig(cleanup_policy=frozenset({"compact"})))
    log = harness.open()
    values = record_values(level)
    now = harness.clock.wall_ms()
    for number, value in enumerate(values):
        sent = batch([value + b"obsolete", value], keys=[bytes([number])] * 2, timestamps=[now] * 2)
        append_as_leader(log, compressed_batch(sent, codec, level), 0, AppendOrigin.CLIENT)
    log.roll()
    log.offsets.update_high_watermark(log.log_end_offset)
    cleaner = Cleaner(1 << 20, 0.9, 4096, lambda tp: None, lambda size: None)
    cleaner.clean(log_to_clean(log, cleanable_offsets(log, 0, now), now), now)
    harness.stop(log)
    assert independent_values(stored(harness), codec) == values
