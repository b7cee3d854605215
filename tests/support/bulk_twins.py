"""Compares the bulk functions of the C module with their twins in Python."""

import ctypes
from array import array

from odradek.log.errors import LogError
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import decompress
from odradek.log.records.scan import python_bulk


class Budget:
    free_bytes = 1 << 16

    @staticmethod
    def expand(codec, payload):
        return decompress(codec, payload, 1 << 20)


def with_checksums(data):
    """Most changes of a batch would otherwise end at its checksum."""
    mended, at = bytearray(data), 0
    while (end := at + 12 + int.from_bytes(mended[at + 8 : at + 12])) <= len(mended) and end - at >= 61:
        mended[at + 17 : at + 21] = crc32c(mended[at + 21 : end]).to_bytes(4)
        at = end
    return bytes(mended)


def _scanned(module, data, following, stop, depth):
    try:
        return module.scan_stored(memoryview(data).cast("B"), following, stop, depth, Budget)
    except LogError as error:
        return type(error), str(error)


def _mapped(module, keys, slots, room, most):
    """The second round finds the keys of the first through `read`."""
    table, written, results = memoryview(bytearray(16 * slots)).cast("Q"), bytearray(), []

    def read(size, at):
        return bytes(written[at : at + size])

    for part in (keys[::2], keys):
        recent = bytearray()
        parts = table, recent, len(written), read
        results.append(module.enter_keys(*parts, part, array("q", range(len(part))), room, most))
        results.append(module.find_keys(*parts, [*keys, b"absent"]))
        written += recent
    return results, bytes(table), written


def _agree(native, run):
    found, expected = run(native), run(python_bulk)
    assert found == expected, f"C: {found}, Python: {expected}"
    return found


def compare_bulk(native, exact, data):
    """`exact` has the bytes of `data`, which is not empty. Returns how many records the scan has found."""
    mended = with_checksums(data)
    mended = (ctypes.c_char * len(mended)).from_buffer_copy(mended)  # without the spare byte of `bytes`
    _agree(native, lambda module: _scanned(module, exact, data[-1] % 4, data[-1], data[-1] % 3))
    scan = _agree(native, lambda module: _scanned(module, mended, 0, 2**63 - 1, 2))
    flags = bytes(byte & 1 for byte in data[-1 - data[-1] % 4 :])
    for at in (1, 61):
        for old_base, base in ((5, None), (2**63 - 9, -7), (int.from_bytes(data[-8:], signed=True), 2**40)):
            arguments = (data[at:], flags, old_base, data[-1] < 200, base)
            _agree(native, lambda module, arguments=arguments: module.copy_records(*arguments))
    keys = scan[3] if len(scan) > 2 else []
    _agree(native, lambda module: _mapped(module, [*keys, None, *data[:99].split(b"\0")], 1 + data[-1] % 30, 20, 400))
    return len(keys)
