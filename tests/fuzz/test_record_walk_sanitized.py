"""Coverage-guided fuzzing of the C module under sanitizers, compared with its twin in Python."""

import os
import platform
import random
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.native_walk import INCLUDE, SOURCE, require_compiler
from tests.support.paths import ROOT
from tests.support.prerequisites import require, unavailable
from tests.support.record_bytes import drawn_batch, valid_records
from tests.support.wire import produce_request

pytestmark = pytest.mark.long

SECONDS = 45
TEXT = SOURCE.read_text().replace('#include "bulk.c"', SOURCE.with_name("bulk.c").read_text())
MUTANT_SECONDS = 240
"""At most: the fuzzer ends at its first finding."""


def runtime(clang, name, suffix):
    for file in (f"libclang_rt.{name}-{platform.machine()}{suffix}", f"libclang_rt.{name}{suffix}"):
        path = Path(subprocess.check_output([clang, f"-print-file-name={file}"], text=True).strip())
        if path.is_absolute():
            return path
    return unavailable("clang's runtime libraries are not installed: apt-get install libclang-rt-dev")


def fuzz(source, directory, seconds=SECONDS):
    """Builds `source` with instrumentation and fuzzes it, starting from valid records."""
    clang = require("clang")
    require_compiler()
    module, fuzzer, corpus = directory / "walk.abi3.so", directory / "fuzzer.so", directory / "corpus"
    (directory / "walk.c").write_text(source)
    flags = ["-O1", "-g", "-fsanitize=fuzzer-no-link,address,undefined", "-fno-sanitize-recover=all", f"-I{INCLUDE}"]
    subprocess.run([clang, *flags, "-shared", "-fPIC", directory / "walk.c", "-o", module], check=True)
    whole = ["-Wl,--whole-archive", runtime(clang, "fuzzer_no_main", ".a"), "-Wl,--no-whole-archive"]
    subprocess.run([clang, "-shared", *whole, "-lstdc++", "-lm", "-o", fuzzer], check=True)
    corpus.mkdir()
    rng = random.Random(1)
    for number in range(100):
        records = valid_records(rng)
        (corpus / str(number)).write_bytes(bytes([len(records)]) + b"".join(records))
        (corpus / f"batch-{number}").write_bytes(drawn_batch(rng, 0))
        request = produce_request("topic", drawn_batch(rng, 0)[:200])
        (corpus / f"request-{number}").write_bytes(request.encode(rng.choice((8, 9, 13))))
    environment = {
        **os.environ,
        # libFuzzer comes first, so that its coverage hooks replace the sanitizer's empty ones.
        "LD_PRELOAD": f"{fuzzer} {runtime(clang, 'asan', '.so')}",
        "ASAN_OPTIONS": "detect_leaks=0:verify_asan_link_order=0:quarantine_size_mb=16",
    }
    options = ["-seed=1", f"-max_total_time={seconds}", "-max_len=10000", "-use_value_profile=1"]
    command = [sys.executable, "-m", "tests.fuzz.record_walk_target", module, fuzzer, *options]
    command += [f"-artifact_prefix={directory}/", corpus]
    return subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, errors="replace", timeout=300, check=False
    )


def test_the_module_is_memory_safe_and_agrees_with_python(tmp_path):
    done = fuzz(TEXT, tmp_path)
    assert done.returncode == 0, done.stderr[-5000:]
    assert int(re.search(r"DONE\s+cov: (\d+)", done.stderr)[1]) > 50, "the module is not instrumented"


@pytest.mark.parametrize(
    ("right", "wrong", "report"),
    [
        ("cursor->at < cursor->end", "cursor->at <= cursor->end", "AddressSanitizer: heap-buffer-overflow"),
        ("return NO_HEADER_KEY", "(void)0", "AssertionError: C: "),
        ("data->len < HEADER_SIZE", "data->len < HEADER_SIZE - 8", "AddressSanitizer: heap-buffer-overflow"),
        ("size > data->len - at", "size > data->len - at + 8", "AddressSanitizer: heap-buffer-overflow"),
    ],
)
def test_the_fuzzer_finds_a_mutant(right, wrong, report, tmp_path):
    done = fuzz(TEXT.replace(right, wrong), tmp_path, MUTANT_SECONDS)
    assert done.returncode != 0
    assert report in done.stderr
