"""Spark's loops over Avro, Protobuf and JSON under sanitizers, with valid and damaged payloads."""

import os
import subprocess
import sys

import pytest

from hatch_build import loop_sources
from tests.fuzz.sanitizers import compile_sanitized, runtime
from tests.support.paths import ROOT
from tests.support.prerequisites import require

pytestmark = pytest.mark.long

LOOPS = "odradek/frames/schemas/columnar/payload_loops"
FILES = {path: text for path, text in loop_sources().items() if path.startswith(LOOPS) or "slices_in_c" in path}
PROGRAM = """
import sys
from tests.fuzz.sanitizers import use_library

use_library(sys.argv[1], sys.argv[2:])
from tests.spark.decoders.compare import FORMATS, compare

print(min(sum(compare(name, seed)["by_columns"] for seed in range(12)) for name in FORMATS))
"""


def decode(files, directory):
    library = directory / "loops.abi3.so"
    modules = compile_sanitized(files, library, "address,undefined")
    environment = {
        **os.environ,
        "ARROW_DEFAULT_MEMORY_POOL": "system",
        # The sanitizer looks for the functions of C++ exceptions when it starts, before Arrow would load them.
        "LD_PRELOAD": f"{runtime(require('clang'), 'asan', '.so')} libstdc++.so.6",
        "ASAN_OPTIONS": "detect_leaks=0:quarantine_size_mb=16",
    }
    command = [sys.executable, "-c", PROGRAM, library, *modules]
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=300, check=False)


def test_the_loops_are_memory_safe_and_no_number_overflows(tmp_path):
    done = decode(FILES, tmp_path)
    assert done.returncode == 0, done.stderr[-5000:]
    assert int(done.stdout) > 1000


def test_a_byte_that_is_shifted_as_an_int_is_found(tmp_path):
    types = FILES[f"{LOOPS}.pxd"].replace(b"shift=int, byte=i64", b"shift=int, byte=int")
    assert "runtime error: " in decode(FILES | {f"{LOOPS}.pxd": types}, tmp_path).stderr
