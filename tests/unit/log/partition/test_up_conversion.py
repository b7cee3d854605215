"""What the process makes of an old producer's messages is what their append would have made of them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from odradek.log.config import LogConfig
from odradek.log.errors import InvalidRecordError
from odradek.log.partition.conversion_process import ConversionProcess
from odradek.log.records.append_types import AppendOrigin, UpConverted, ValidatedRecords
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.old_formats import encode_message, encode_wrapper
from odradek.log.records.record import Record
from odradek.log.records.validation.appends import validate_for_leader
from tests.support.platforms import NEEDS_CONVERSION_PROCESS

pytestmark = NEEDS_CONVERSION_PROCESS

NOW = 1_700_000_000_000
RECORDS = [Record(at, NOW - at % 7, None, bytes([at]) * at) for at in range(50)]
COMPACTED = LogConfig(cleanup_policy=frozenset({"compact"}))


@pytest.fixture(scope="module")
def process() -> Iterator[ConversionProcess]:
    process = ConversionProcess()
    yield process
    process.close()


def messages(magic: int = 1, codec: Codec = Codec.NONE) -> bytes:
    if codec != Codec.NONE:
        return encode_wrapper(magic, RECORDS, codec)
    return b"".join(encode_message(magic, each.offset, each.timestamp, each.key, each.value) for each in RECORDS)


def validated(records: bytes | UpConverted, config: LogConfig, now_ms: int = NOW) -> ValidatedRecords:
    return validate_for_leader(
        records, origin=AppendOrigin.CLIENT, config=config, next_offset=70, leader_epoch=3, now_ms=now_ms
    )


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("codec", [Codec.NONE, Codec.LZ4])
@pytest.mark.parametrize(
    "config", [LogConfig(), LogConfig(compression_type="zstd"), LogConfig(message_timestamp_type="LogAppendTime")]
)
def test_the_same_bytes_and_counts(process: ConversionProcess, magic: int, codec: Codec, config: LogConfig) -> None:
    sent = messages(magic, codec)
    made = process.up_convert(sent, config, NOW - 500)
    assert made is not None
    assert len(made) == len(sent)
    there, here = validated(made, config), validated(sent, config)
    assert (there.records, there.log_append_time) == (here.records, here.log_append_time)
    assert there.conversion is made.conversion
    assert made.conversion._replace(time_ns=0) == here.conversion


def test_faults_are_left_to_the_append(process: ConversionProcess) -> None:
    assert process.up_convert(messages()[:-1] + b"?", LogConfig(), NOW) is None
    assert process.up_convert(messages(), COMPACTED, NOW) is None


def test_settings_that_changed_meanwhile_hold(process: ConversionProcess) -> None:
    made = process.up_convert(messages(), LogConfig(), NOW)
    assert made is not None
    with pytest.raises(InvalidRecordError, match="needs a key"):
        validated(made, COMPACTED)


def test_a_python_without_files_in_memory(process: ConversionProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("os.memfd_create", raising=False)
    assert process.up_convert(messages(), LogConfig(), NOW) is not None
