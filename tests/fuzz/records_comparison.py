"""Gives any bytes to both forms of the loops over records."""

from odradek.log.records import core
from odradek.log.records.scan import produced
from tests.support.loops import interpreted
from tests.support.record_bytes import read_independently, read_with, reusing, scanned, verdict
from tests.support.stored_batches import compare_stored

SOURCE_CORE, SOURCE_PRODUCED = interpreted(core), interpreted(produced)
SCANS = produced.scan, reusing(core, produced)


def copied(form, data, count):
    reader, writer = form.Reader(data), form.Writer(0)
    reader.begin(1, len(data), count)
    while reader.next():
        writer.copy_record(reader, reader.timestamp_delta, reader.offset_delta)
    return writer.take()


def compare_forms(data):
    """`data` is read as one byte for the record count and then the records, and as a batch."""
    count, size = data[0], len(data)
    expected = verdict(read_independently, data[1:], count)
    for form in (core, SOURCE_CORE):
        found = verdict(read_with, form, data, count, 1, size)
        assert found == expected, f"read: {found}, expected: {expected}"
        assert expected is None or read_independently(copied(form, data, count), count) == expected
    expected = scanned(SOURCE_PRODUCED.scan, data, size, 0)
    for scan in SCANS:
        found = scanned(scan, data, size, 0)
        assert found == expected, f"compiled: {found}, source: {expected}"
    compare_stored(data)
