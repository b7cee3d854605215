"""Prints records as `kafka-console-consumer` does by default."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import BinaryIO

from odradek.cli.records.consuming.formats import Fields, Format
from odradek.cli.records.consuming.printer import Printer
from odradek.client.errors import CommandError
from odradek.container.line import Line
from odradek.log.records.batch import LOG_APPEND_TIME
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition

_PACKAGE = "org.apache.kafka.common.serialization."
_STRING = f"{_PACKAGE}StringDeserializer"
_INTEGER_BYTES = {f"{_PACKAGE}{name}Deserializer": size for name, size in (("Short", 2), ("Integer", 4), ("Long", 8))}
_FORMATTERS = ("", "kafka.tools.DefaultMessageFormatter", "org.apache.kafka.tools.consumer.DefaultMessageFormatter")


def make_printer(line: Line, out: BinaryIO, maximum: int | None) -> Printer:
    """Raises CommandError for a Java class that has no counterpart."""
    if (formatter := line.value("formatter")) not in _FORMATTERS:
        raise CommandError(f"--formatter {formatter} is not supported in this image; use `odradek consume --format`")
    defaults = {"null.literal": "null", "key.separator": "\t", "line.separator": "\n", "headers.separator": ","}
    null, tab, end, comma = (os.fsencode(line.properties.get(name, text)) for name, text in defaults.items())
    fields = Fields(null, out.isatty())
    key, value, header = (_deserializer(line, part, fields) for part in ("key", "value", "headers"))

    def timestamp(_: TopicPartition, record: Record) -> bytes:
        kind = b"LogAppendTime" if printer.timestamp_type == LOG_APPEND_TIME else b"CreateTime"
        return b"NO_TIMESTAMP" if printer.timestamp_type < 0 else b"%b:%d" % (kind, record.timestamp)

    def headers(_: TopicPartition, record: Record) -> bytes:
        pairs = (b"%b:%b" % (fields.text(name.encode()), header(data)) for name, data in record.headers)
        return comma.join(pairs) or b"NO_HEADERS"

    columns: dict[str, Format] = {
        "timestamp": timestamp,
        "partition": lambda partition, _: b"Partition:%d" % partition.partition,
        "offset": lambda _, record: b"Offset:%d" % record.offset,
        "headers": headers,
        "key": lambda _, record: key(record.key),
        "value": lambda _, record: value(record.value),
    }
    shown = [column for name, column in columns.items() if line.is_true(f"print.{name}", str(name == "value"))]

    def form(partition: TopicPartition, record: Record) -> bytes:
        return tab.join([column(partition, record) for column in shown]) + end if shown else b""

    printer = Printer(out, form, maximum)
    return printer


def _deserializer(line: Line, part: str, fields: Fields) -> Callable[[bytes | None], bytes]:
    name = line.value(f"{part}-deserializer", line.properties.get(f"{part}.deserializer", _STRING))
    if name == _STRING:
        return fields.text
    if name not in _INTEGER_BYTES:
        raise CommandError(
            f"the deserializer {name} is not supported in this image; use `odradek consume` with --schema-registry "
            "or --format '%s{hex}\\n'"
        )

    def integer(data: bytes | None) -> bytes:
        if data is None:
            return fields.null_marker
        if len(data) != _INTEGER_BYTES[name]:
            raise CommandError(f"{name.removeprefix(_PACKAGE)} needs {_INTEGER_BYTES[name]} bytes, not {len(data)}")
        return b"%d" % int.from_bytes(data, signed=True)

    return integer
