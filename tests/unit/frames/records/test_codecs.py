"""The encoder and the decoder against independent codecs."""

import numpy as np
import pytest

from odradek.frames.records.decoder import Decoder
from odradek.frames.records.encoder import encode_batches
from tests.support.codec_cases import CODEC_LEVELS, CODECS, compressed_batch, independent_values, record_values
from tests.support.wire import batch
from tests.unit.frames.records.test_encoder import columns_of


@pytest.mark.parametrize(("codec", "level"), CODEC_LEVELS)
def test_the_decoder_reads_what_others_write(codec, level):
    values = record_values(level)
    data = b"".join(compressed_batch(batch([value], base_offset=at), codec, level) for at, value in enumerate(values))
    decoded = Decoder("t", 0, 0, len(values), ("value",)).decode(data)
    assert [row["value"] for part in decoded for row in part.to_pylist()] == values


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize("batch_size", [16_384, 1_000_000])
def test_others_read_what_the_encoder_writes(codec, batch_size):
    values = [value for seed in range(5) for value in record_values(seed)]
    columns = columns_of([(None, value, None, 0) for value in values])
    data = bytearray()
    for encoded in encode_batches(columns, np.arange(len(values)), batch_size, codec):
        encoded.stamp(7, 1, 0)
        data += encoded.data
    assert independent_values(data, codec) == values
