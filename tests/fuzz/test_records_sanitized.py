"""Coverage-guided fuzzing of the compiled loops over records under sanitizers, compared with their sources."""

import os
import random
import re
import subprocess
import sys

import pytest

from hatch_build import loop_sources
from odradek.log.records.record import encode_record
from tests.fuzz.sanitizers import compile_sanitized, runtime
from tests.support.paths import ROOT
from tests.support.prerequisites import require
from tests.support.record_bytes import drawn_batch, valid_records

pytestmark = pytest.mark.long

SECONDS = 45
FILES = {path: text for path, text in loop_sources().items() if path.startswith("odradek/log/")}
CORE = "odradek/log/records/core"
MUTANT_SECONDS = 240
"""At most: the fuzzer ends at its first finding."""


def fuzz(files, directory, seconds=SECONDS):
    """Builds the loops with instrumentation and fuzzes them, starting from valid records."""
    clang = require("clang")
    library, fuzzer, corpus = directory / "loops.abi3.so", directory / "fuzzer.so", directory / "corpus"
    modules = compile_sanitized(files, library, "fuzzer-no-link,address,undefined")
    whole = ["-Wl,--whole-archive", runtime(clang, "fuzzer_no_main", ".a"), "-Wl,--no-whole-archive"]
    subprocess.run([clang, "-shared", *whole, "-lstdc++", "-lm", "-o", fuzzer], check=True)
    corpus.mkdir()
    # Its fields are empty, so one changed bit makes any of them null. libFuzzer seldom returns to so early an input.
    empty = b"\x01" + encode_record(0, 0, b"", b"", [("", b"")])
    (corpus / "empty").write_bytes(empty)
    for bit in range(8 * len(empty)):
        (corpus / f"empty-{bit}").write_bytes((int.from_bytes(empty) ^ 1 << bit).to_bytes(len(empty)))
    rng = random.Random(1)
    for number in range(100):
        records = valid_records(rng)
        (corpus / str(number)).write_bytes(bytes([len(records)]) + b"".join(records))
        (corpus / f"batch-{number}").write_bytes(drawn_batch(rng, 0))
    environment = {
        **os.environ,
        "FUZZED_MODULES": " ".join(modules),
        "PYTHONMALLOC": "malloc",
        # libFuzzer comes first, so that its coverage hooks replace the sanitizer's empty ones.
        "LD_PRELOAD": f"{fuzzer} {runtime(clang, 'asan', '.so')}",
        "ASAN_OPTIONS": "detect_leaks=0:verify_asan_link_order=0:quarantine_size_mb=16",
    }
    options = ["-seed=1", f"-max_total_time={seconds}", "-max_len=10000", "-use_value_profile=1"]
    command = [sys.executable, "-m", "tests.fuzz.records_target", library, fuzzer, *options]
    command += [f"-artifact_prefix={directory}/", corpus]
    return subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, errors="replace", timeout=300, check=False
    )


def test_the_loops_are_memory_safe_and_agree_with_their_sources(tmp_path):
    done = fuzz(FILES, tmp_path)
    assert done.returncode == 0, done.stderr[-5000:]
    assert int(re.search(r"DONE\s+cov: (\d+)", done.stderr)[1]) > 50, "the library is not instrumented"


@pytest.mark.parametrize(
    ("suffix", "changes", "report"),
    [
        (
            ".py",
            {"wraparound=False": "wraparound=False, boundscheck=False", "at + 1 < self.end": "at < self.end"},
            "AddressSanitizer: heap-buffer-overflow",
        ),
        (".py", {'raise InvalidRecordError("a header has no key")': "size = 0"}, "AssertionError: "),
        (".pxd", {"byte=uint64_t": "byte=int"}, "runtime error: "),
    ],
    ids=["overread", "lost check", "narrow shift"],
)
def test_the_fuzzer_finds_a_mutant(suffix, changes, report, tmp_path):
    text = FILES[CORE + suffix].decode()
    for right, wrong in changes.items():
        assert right in text
        text = text.replace(right, wrong)
    done = fuzz(FILES | {CORE + suffix: text.encode()}, tmp_path, MUTANT_SECONDS)
    assert done.returncode != 0
    assert report in done.stderr
