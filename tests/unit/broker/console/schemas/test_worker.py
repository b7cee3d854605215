"""The console's decoding process, with schemas, records and registries that would stall or exhaust a broker."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import reduce
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import Schema

from odradek.broker.console.schemas.worker import MAX_INPUT_BYTES, SchemaWorker
from odradek.network.http_client import basic_credentials
from odradek.schemas.values import Decoded
from tests.support.avro_schemas import doubling, record
from tests.support.cluster import python_environment
from tests.support.polling import eventually
from tests.support.schema_registries import folder, framed, mock_registry

AMPLE_MS = 120_000
SCHEMAS = {
    "1.avsc": '"int"',
    "2.proto": 'syntax = "proto3"; message M { string s = 1; }',
    "3.json": {"pattern": "^(a+)+$"},
    "4.avsc": doubling(60),
    "5.avsc": doubling(60, "int"),
    "6.avsc": {"type": "array", "items": "int"},
    "7.avsc": {"type": "array", "items": "null"},
    "8.avsc": {"type": "array", "items": record("Wide", "boolean", doubling(8))},
    "9.avsc": record("Chain", ["null", "int", "Chain"]),
    "10.avsc": {"type": "array", "items": reduce(lambda inner, at: record(f"n{at}", inner), range(20), "boolean")},
}
GOOD, SEVEN = framed(1, b"\x0e"), Decoded(7, 1, "AVRO")
CATASTROPHIC = framed(3, b'"' + b"a" * 100 + b'!"')
HUGE_COUNT = b"\xfe" + b"\xff" * 7 + b"\1"
SLOW_COUNT = b"\x80\x80\x80\x02"  # 2**21 items, each of 20 nested records

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and an enforced RLIMIT_AS")


@pytest.fixture(scope="module")
def schemas(tmp_path_factory):
    return folder(tmp_path_factory.mktemp("schemas"), SCHEMAS)


@pytest.fixture
def make_worker():
    with contextlib.ExitStack() as stack:

        def make(*arguments, deadline_ms=AMPLE_MS, record_ms=AMPLE_MS):
            worker = SchemaWorker(*arguments, deadline_ms=deadline_ms, record_ms=record_ms)
            return stack.enter_context(contextlib.closing(worker))

        yield make


@pytest.fixture
def silent():
    """A listening socket that never responds, and its URL."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(AMPLE_MS / 1000)
        yield server, f"http://127.0.0.1:{server.getsockname()[1]}"


def test_all_formats_in_one_process_that_starts_when_needed(make_worker, schemas):
    worker = make_worker(schemas)
    unframed, too_large = worker.decode_many([b"plain", framed(1, bytes(MAX_INPUT_BYTES))])
    assert "zero byte" in unframed
    assert "larger than" in too_large
    assert worker.pid is None
    assert worker.decode_many([GOOD, framed(2, b"\0\n\1a"), framed(99, b""), framed(3, b'"a"')]) == [
        SEVEN,
        Decoded({"s": "a"}, 2, "PROTOBUF"),
        "the registry has no schema 99",
        Decoded("a", 3, "JSON"),
    ]
    pid = worker.pid
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda n: worker.decode_many([framed(1, bytes([2 * n]))] * 20), range(40)))
    assert results == [[Decoded(n, 1, "AVRO")] * 20 for n in range(40)]
    assert worker.pid == pid
    worker.close()
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)
    assert worker.decode_many([GOOD]) == ["the schema decoder is closed"]
    assert worker.pid is None


def test_values_that_are_too_large_or_too_deep(make_worker, schemas):
    cases = {
        framed(4, b""): "take no bytes",
        framed(5, bytes(10_000)): "ends too early",
        framed(6, HUGE_COUNT + bytes(10_000)): "ends too early",
        framed(7, HUGE_COUNT): "take no bytes",
        framed(6, b"\x80\x80\x10" + bytes(2**17 + 1)): "more than 100000 elements",
        framed(3, b'"' + b"a" * 2**20 + b'"'): "larger than 1048576 bytes",
        framed(9, b"\4" * 60 + b"\0"): "100 levels",
        framed(9, b"\4" * 1_000_000): "100 levels",
    }
    *reasons, last = make_worker(schemas).decode_many([*cases, GOOD])
    for reason, expected in zip(reasons, cases.values(), strict=True):
        assert expected in reason
    assert last == SEVEN


@pytest.mark.parametrize(
    ("data", "fitting"),
    [(framed(3, b'"' + b"a" * 10**6 + b'"'), 9), (framed(6, b"\x80\x80\x08" + bytes(2**16 + 1)), 8)],
    ids=["bytes", "elements"],
)
def test_the_results_of_one_call_are_bounded(make_worker, schemas, data, fitting):
    results = make_worker(schemas).decode_many([data] * 12)
    assert results[fitting:] == ["not decoded: the request reached its size limit"] * (12 - fitting)
    assert all(isinstance(each, Decoded) for each in results[:fitting])


@linux_only
def test_a_record_that_exhausts_memory(make_worker, schemas):
    results = make_worker(schemas).decode_many([framed(10, b"\x80\x80\x14" + bytes(163_840 + 1)), GOOD])
    assert results == ["decoding needs more than 512 MiB of memory", SEVEN]


@pytest.mark.parametrize(
    ("data", "record_ms", "told"),
    [
        (CATASTROPHIC, AMPLE_MS, "must match pattern"),
        (framed(8, b"\x80\x80\x02" + bytes(16_384 + 1)), AMPLE_MS, "too many records without content"),
        (framed(10, SLOW_COUNT + bytes(2**21 + 1)), 3000, "timed out"),
    ],
    ids=["pattern", "empty records", "deep records"],
)
def test_a_costly_value_costs_only_its_own_record(make_worker, schemas, data, record_ms, told):
    before, reason, after = make_worker(schemas, record_ms=record_ms).decode_many([GOOD, data, GOOD])
    assert told in reason
    assert before == after == SEVEN


SLOW_IMPORTS = """
import sys, time
class Slow:
    def find_spec(self, name, *_):
        if name in ("fastavro", "grpc_tools", "jsonschema"):
            time.sleep(2)
sys.meta_path.insert(0, Slow())
"""


def test_a_slow_start_counts_against_no_limit(make_worker, schemas, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(SLOW_IMPORTS)
    monkeypatch.syspath_prepend(tmp_path)
    worker = make_worker(schemas, deadline_ms=5000, record_ms=1900)
    decoded = worker.decode_many([GOOD, framed(2, b"\0\n\1a"), framed(3, b'"a"')])
    assert decoded == [SEVEN, Decoded({"s": "a"}, 2, "PROTOBUF"), Decoded("a", 3, "JSON")]


def test_a_registry_that_never_responds(make_worker, silent):
    """Without the deadline of the call, this would take hours."""
    worker = make_worker(silent[1], deadline_ms=1500)
    with ThreadPoolExecutor(3) as pool:
        calls = list(pool.map(worker.decode_many, [[framed(n, b"") for n in range(500)]] * 3))
    for reasons in calls:
        assert len(reasons) == 500
        assert all("timed out" in each or "time limit" in each or "busy" in each for each in reasons)
    assert worker.pid is None


def test_close_interrupts_a_call(make_worker, silent):
    server, url = silent
    worker = make_worker(url)
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(worker.decode_many, [GOOD, GOOD])
        with server.accept()[0]:
            worker.close()
        assert call.result() == ["the schema decoder is closed"] * 2


def test_credentials_and_a_registry_that_refuses_them(make_worker):
    with mock_registry(basic_credentials("me", "secret")) as (client, url):
        number = client.register_schema("s", Schema('"int"', "AVRO"))
        data = framed(number, b"\x0e")
        assert make_worker(url, "me", "secret").decode_many([data]) == [Decoded(7, number, "AVRO")]
        assert all("401" in each for each in make_worker(url, "me", "wrong").decode_many([data] * 2))


def test_a_missing_folder_is_reported_until_it_exists(make_worker, tmp_path):
    worker = make_worker(str(tmp_path / "later"))
    assert all("as a folder of schemas" in each for each in worker.decode_many([GOOD] * 2))
    (tmp_path / "later").mkdir()
    folder(tmp_path / "later", {"1.avsc": '"int"'})
    assert worker.decode_many([GOOD]) == [SEVEN]


def has_ended(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in "ZX"
    except (FileNotFoundError, ProcessLookupError):
        return True


@linux_only
def test_a_process_that_was_killed_while_idle_is_replaced(make_worker, schemas):
    worker = make_worker(schemas)
    worker.decode_many([GOOD])
    os.kill(worker.pid, signal.SIGKILL)
    eventually(lambda: has_ended(worker.pid))
    assert worker.decode_many([GOOD]) == [SEVEN]


PARENT = f"""
import os, sys
from odradek.broker.console.schemas.worker import SchemaWorker
worker = SchemaWorker(sys.argv[1], deadline_ms={AMPLE_MS}, record_ms=3000)
while isinstance(worker.decode_many([{GOOD!r}])[0], str):
    pass
print(worker.pid, flush=True)
if sys.argv[2] == "busy":
    worker._helper._child[1].read = lambda *_, **__: os._exit(0)  # dies after it has sent the request
    worker.decode_many([{framed(10, SLOW_COUNT)!r} + bytes(2**21 + 1)])
os._exit(0)
"""


@linux_only
@pytest.mark.parametrize("state", ["idle", "busy"])
def test_the_process_ends_when_the_broker_dies(schemas, state):
    command = [sys.executable, "-c", PARENT, schemas, state]
    pid = int(subprocess.check_output(command, env=python_environment(), timeout=120))
    try:
        eventually(lambda: has_ended(pid), "the end of the decoding process")
    finally:
        if not has_ended(pid):
            os.kill(pid, signal.SIGKILL)
