"""Gives any bytes to both forms of the loops over stored batches, and to readers that share no code with them."""

import struct
from array import array
from unittest import mock

from odradek.log.cleaner import key_table
from odradek.log.errors import InvalidRecordError, LogError
from odradek.log.records import core
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression import expansion
from odradek.log.records.compression.codecs import decompress
from odradek.log.records.scan import bulk, stored
from tests.support.loops import interpreted
from tests.support.record_bytes import read_independently

FORMS = stored, interpreted(stored)
_TABLES = key_table, interpreted(key_table)
_EXPANDERS = (core, expansion), (interpreted(core), interpreted(expansion))
_MAX = 2**63 - 1


def using(form, module):
    """Makes a module call that form of `stored.py`."""
    return mock.patch.multiple(
        module, **{name: getattr(form, name) for name in {"Chunk", "Columns", "Order"} & {*vars(module)}}
    )


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except LogError as error:
        return type(error)


def with_checksums(data):
    """Most changes of a batch would otherwise end at its checksum."""
    mended, at = bytearray(data), 0
    while (end := at + 12 + int.from_bytes(mended[at + 8 : at + 12])) <= len(mended) and end - at >= 61:
        mended[at + 17 : at + 21] = crc32c(mended[at + 21 : end]).to_bytes(4)
        at = end
    return bytes(mended)


def _scanned(form, data, offsets):
    with using(form, bulk):
        found = bulk.scan(data, offsets, bulk.VALUES)
    columns = found.positions, found.first_offsets, found.last_offsets, found.attributes, found.max_timestamps
    rows = zip(*columns, found.producer_ids, found.leader_epochs, found.starts, strict=False)
    return list(rows), list(zip(found.offsets, found.bases, found.keys, found.values, found.kinds, strict=True))


def _scanned_independently(data, offsets):
    rows, records, at, following = [], [], 0, offsets.start
    while len(data) - at >= 61:
        first, length, epoch, magic, crc, attributes, delta, latest, producer, count = struct.unpack_from(
            ">qiibIhi8xqq6xi", data, at
        )
        batch = data[at : at + 12 + max(length, 0)]
        is_next = following <= first <= first + delta < offsets.stop
        if magic != 2 or not 61 <= len(batch) == 12 + length or not is_next or crc32c(batch[21:]) != crc:
            break
        rows.append((at, first, first + delta, attributes, latest, producer, epoch, len(records)))
        plain = batch[61:] and decompress(attributes & 7, batch[61:])
        for _, offset, key, value, _ in read_independently(plain, count):
            if first + offset > _MAX:
                raise InvalidRecordError("overflow")
            records.append((first + offset, first, key, value, 2 * (key is None) + (value is None)))
        at, following = at + len(batch), first + delta + 1
    return rows, records


def _compare_scans(data, offsets):
    found, source = (outcome(_scanned, form, data, offsets) for form in FORMS)
    assert found == source, f"compiled: {found}, source: {source}"
    expected = outcome(_scanned_independently, bytes(data), offsets)
    if expected != ([], []):  # or the first batch is damaged, cut off or of an old format
        are_refused = type(found) is type(expected) is type  # of several faults, each may find another first
        assert are_refused or found == expected, f"found: {found}, expected: {expected}"
    else:
        assert type(found) is not tuple or not found[0] or data[16] < 2
    return found[1] if type(found) is tuple else []


def _copied_independently(data, flags, old_base, has_deltas, base):
    kept = [each for each, flag in zip(read_independently(data, len(flags)), flags, strict=True) if flag]
    times, deltas = [old_base + each[0] * has_deltas for each in kept], [-1, *(each[1] for each in kept)]
    if (base := next(iter(times), None) if base is None else base) is None or deltas != sorted(set(deltas)):
        return None
    if not all(-1 <= time <= _MAX and -_MAX - 1 <= time - base <= _MAX for time in times):
        return None
    return [(time - base, *each[1:]) for time, each in zip(times, kept, strict=True)], base, max(times, default=-1)


def compare_copies(data, flags, old_base, has_deltas, base):
    arguments = data, flags, old_base, has_deltas, base
    found, source = (outcome(form.copy_records, *arguments) for form in FORMS)
    assert found == source, f"compiled: {found}, source: {source}"
    expected = outcome(_copied_independently, bytes(data), *arguments[1:])
    if type(found) is tuple:
        assert (read_independently(found[0], sum(flags)), *found[1:]) == expected
    else:
        assert type(expected) is not tuple
    return type(found) is tuple


def compare_tables(keys, slots, room, limit):
    """Beside a dict. The second round finds the keys of the first through `read`."""
    results = []
    for form in _TABLES:
        memory, recent, written, known = bytearray(16 * slots), bytearray(room), bytearray(), {}
        table = form.KeyTable(memoryview(memory).cast("q"), memoryview(recent))
        table.read = lambda size, at, written=written: bytes(written[at : at + size])
        for part in (keys[::2], keys):
            passed = table.enter(part, array("q", range(len(part))), 0, limit)
            known |= {key: offset for offset, key in enumerate(part[:passed]) if key is not None}
            assert table.size == len(known) <= limit
            assert all(table.offset_of(key) == known.get(key, -1) for key in (*keys, b"absent") if key is not None)
            newest = table.are_newest(keys, array("q", range(len(keys))))
            assert list(newest) == [offset >= known.get(key, -1) for offset, key in enumerate(keys)]
            written += recent[: table.used]
            table.move_recent(memoryview(recent))
        results.append((memory, written))
    assert results[0] == results[1]


def compare_stored(data):
    """`data` is a buffer that is not empty. Returns how many records the scan has found."""
    last = data[-1]
    _compare_scans(data, range(last % 4, last))
    records = _compare_scans(with_checksums(data), range(_MAX))
    flags = bytes(byte & 1 for byte in data[-1 - data[0] % 4 :])
    compare_copies(data[1:], flags, int.from_bytes(data[-8:], signed=True), last < 200, (None, -7, 2**40)[last % 3])
    keys = [*(each[2] for each in records), None, *bytes(data[:99]).split(b"\0")]
    compare_tables(keys, 1 + last % 30, 400, 20)
    for codec, header in ((2, b""), (2, b"\x82SNAPPY\0"), (3, b""), (3, b"\x04\x22\x4d\x18\x60\x40\x82")):
        payload = header + data if header else data
        found, source = (
            outcome(form.expand, base.Reader(payload), codec, 4096, last & 1, False) for base, form in _EXPANDERS
        )
        assert found == source, f"compiled: {found}, source: {source}"
    return len(records)
