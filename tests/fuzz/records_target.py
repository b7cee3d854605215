"""A libFuzzer target for the compiled loops over records; test_records_sanitized.py builds them and runs this.

Arguments: the instrumented library, the shared library with libFuzzer, then libFuzzer's own.
"""

import ctypes
import os
import sys
import traceback

from tests.fuzz.sanitizers import use_library


def main(library, fuzzer_path, *options):
    fuzzer = ctypes.CDLL(fuzzer_path, ctypes.RTLD_GLOBAL)
    use_library(library, os.environ["FUZZED_MODULES"].split())
    from tests.fuzz.records_comparison import compare_forms

    @ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t)
    def compare(address, size):
        try:
            if size:
                # libFuzzer allocates exactly the input, while `bytes` has a spare byte that would hide an overread.
                compare_forms(memoryview((ctypes.c_ubyte * size).from_address(address)).cast("B"))
        except BaseException:
            traceback.print_exc()
            os.abort()  # libFuzzer saves the input
        return 0

    arguments = [os.fsencode(each) for each in (sys.executable, *options)]
    argv = ctypes.pointer(ctypes.cast((ctypes.c_char_p * (len(arguments) + 1))(*arguments), ctypes.c_void_p))
    return fuzzer.LLVMFuzzerRunDriver(ctypes.byref(ctypes.c_int(len(arguments))), argv, compare)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
