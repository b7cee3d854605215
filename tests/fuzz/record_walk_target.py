"""A libFuzzer target for the C module; test_record_walk_sanitized.py builds the module and runs this.

Arguments: the instrumented module, the shared library with libFuzzer, then libFuzzer's own.
An input is read as one byte for the record count and then the records, as a batch, a log, and a request.
"""

import ctypes
import os
import sys
import traceback
from importlib.util import module_from_spec, spec_from_file_location

from odradek.broker.requests.produce.wire import split_in_python
from odradek.log.records.scan import python_scan, python_walk
from tests.support.bulk_twins import compare_bulk
from tests.support.record_bytes import scanned, verdict


def main(module_path, fuzzer_path, *options):
    os.unsetenv("LD_PRELOAD")  # the symbolizer is a child process, and hangs with these libraries
    fuzzer = ctypes.CDLL(fuzzer_path, ctypes.RTLD_GLOBAL)
    spec = spec_from_file_location("walk", module_path)
    native = module_from_spec(spec)
    spec.loader.exec_module(native)

    def compare_bodies(exact, data, *flags):
        """Either parser may leave an odd request to the codec."""
        found, expected = native.split(exact, 0, *flags, 100), split_in_python(data, 0, *flags, 100)
        assert not (found and expected) or found == expected, f"C: {found}, Python: {expected}"

    @ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t)
    def compare(address, size):
        try:
            if size:
                data = ctypes.string_at(address, size)
                # libFuzzer allocates exactly the input, while `bytes` has a spare byte that would hide an overread.
                exact = (ctypes.c_char * size).from_address(address)
                found = verdict(native.summarize, exact, data[0], 1, size)
                expected = verdict(python_walk.summarize, data, data[0], 1, size)
                assert found == expected, f"C: {found}, Python: {expected}"
                found, expected = scanned(native.scan, exact, size, 0), scanned(python_scan.scan, data, size, 0)
                assert found == expected, f"C: {found}, Python: {expected}"
                compare_bulk(native, exact, data)
                native.follow(exact, data[0] % 8, 2**63, int.from_bytes(data[:8]), 2**63, -1)
                for flags in ((False, False), (True, False), (True, True)):
                    compare_bodies(exact, data, *flags)
        except BaseException:
            traceback.print_exc()
            os.abort()  # libFuzzer saves the input
        return 0

    arguments = [os.fsencode(each) for each in (sys.executable, *options)]
    argv = ctypes.pointer(ctypes.cast((ctypes.c_char_p * (len(arguments) + 1))(*arguments), ctypes.c_void_p))
    return fuzzer.LLVMFuzzerRunDriver(ctypes.byref(ctypes.c_int(len(arguments))), argv, compare)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
