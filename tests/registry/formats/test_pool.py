"""The pool's real child processes: results, limits, and what is left when they end."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile

import pytest

from odradek.registry.formats import operations
from odradek.registry.formats.pool import Pool
from odradek.registry.formats.values import (
    MAX_NESTING,
    MAX_SCHEMA_BYTES,
    InvalidSchemaError,
    SchemaTooLargeError,
    Source,
    TooExpensiveError,
    UnavailableError,
)
from odradek.schemas.registry.client import MAX_REFERENCES

INT, LONG = Source("AVRO", '"int"'), Source("AVRO", '"long"')
PROTO = Source(
    "PROTOBUF", 'syntax = "proto3"; import "a.proto"; message B { A a = 1; }', (("a.proto", "message A {}"),)
)
# The reader's pattern backtracks without end on the writer's value. The backreference keeps it from RE2.
ENDLESS = Source("JSON", json.dumps({"pattern": r"^(a+)+\1$"})), Source("JSON", json.dumps({"const": "a" * 60 + "b"}))


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Runs a coroutine function with a pool, and checks that closing leaves no process and no file."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    async def with_pool(test, settings):
        pool = Pool(**settings)
        try:
            await test(pool)
        finally:
            pids = pool.pids
            await pool.close()
        for pid in pids:
            with pytest.raises(ProcessLookupError):
                os.kill(pid, 0)
        assert list(tmp_path.iterdir()) == []

    return lambda test, **settings: asyncio.run(with_pool(test, settings))


async def busy(pool):
    """A call that occupies the pool's only child."""
    await pool.parse(INT)
    call = asyncio.create_task(pool.reasons(*ENDLESS))
    await asyncio.sleep(0)
    return call


def test_one_child_starts_on_demand_and_gives_the_results_of_the_functions(run):
    async def test(pool):
        assert pool.pids == []
        assert await pool.parse(PROTO) == operations.parse(PROTO)
        assert await pool.serialized(PROTO) == operations.serialized(PROTO)
        assert await pool.reasons(INT, LONG) == operations.reasons(INT, LONG) != []
        added = Source("JSON", '{"properties": {"a": {"type": "null"}}}'), Source("JSON", "{}")
        assert await pool.reasons(*added)
        assert await pool.reasons(*added, lenient=True) == []
        first = pool.pids
        with pytest.raises(InvalidSchemaError, match="file: line 1, column 1:"):
            await pool.parse(Source("PROTOBUF", "not a schema"))
        assert pool.pids == first == first[:1]

    run(test)


def test_schemas_at_the_nesting_limit_are_compared(run):
    async def test(pool):
        for kind, opening, narrow, wide in (
            ("AVRO", '{"type":"array","items":', '"int"', '"long"'),
            ("JSON", '{"items":', '{"maximum":1}', '{"maximum":2}'),
        ):
            reader, writer = (
                Source(kind, opening * (MAX_NESTING - 1) + x + "}" * (MAX_NESTING - 1)) for x in (narrow, wide)
            )
            assert (await pool.parse(reader)).canonical == reader.text
            assert len(await pool.reasons(reader, writer)) == 1
        chain = [
            {"type": "record", "name": f"R{n}", "fields": [{"name": "f", "type": f"R{(n + 1) % 5000}"}]}
            for n in range(5000)
        ]
        with pytest.raises(InvalidSchemaError, match="nested too deeply"):
            await pool.parse(Source("AVRO", json.dumps(chain)))

    run(test, timeout_ms=60_000)


@pytest.mark.parametrize(
    "source",
    [
        Source("AVRO", "é" * (MAX_SCHEMA_BYTES // 2 + 1)),
        INT._replace(references=(("a", '"int"'),) * (MAX_REFERENCES + 1)),
        INT._replace(references=(("a", " " * MAX_SCHEMA_BYTES),) * 8),
    ],
)
def test_a_size_limit_needs_no_child(run, source):
    async def test(pool):
        with pytest.raises(SchemaTooLargeError):
            await pool.parse(source)
        assert pool.pids == []

    run(test)


def test_an_endless_comparison_stalls_no_other_call_and_ends_with_its_cancellation(run):
    async def test(pool):
        call = await busy(pool)
        assert await asyncio.gather(*(pool.reasons(LONG, INT) for _ in range(5))) == [[]] * 5
        assert (call.done(), len(pool.pids)) == (False, 2)
        call.cancel()
        await asyncio.wait([call])
        assert len(pool.pids) == 1

    run(test, timeout_ms=300_000)


def test_the_time_limit_ends_the_child_and_the_waiting_call_gets_a_new_one(run):
    async def test(pool):
        endless, next_one = await asyncio.gather(pool.reasons(*ENDLESS), pool.parse(INT), return_exceptions=True)
        assert isinstance(endless, TooExpensiveError)
        assert "more than 1000 ms" in str(endless)
        assert next_one.canonical == '"int"'

    run(test, size=1, timeout_ms=1000)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit on address space")
def test_the_memory_limit(run):
    async def test(pool):
        # The full name of each of the types repeats the long namespace.
        fields = [{"name": f"f{n}", "type": f"T{n}"} for n in range(5000)]
        schema = {"type": "record", "name": "R", "namespace": "n" * 200_000, "fields": fields}
        with pytest.raises(TooExpensiveError, match="512 MiB"):
            await pool.parse(Source("AVRO", json.dumps(schema)))
        assert (await pool.parse(INT)).canonical == '"int"'

    run(test, timeout_ms=120_000)


def test_a_killed_child_is_replaced_and_the_schema_is_not_blamed(run):
    async def test(pool):
        call = await busy(pool)
        os.kill(*pool.pids, signal.SIGKILL)
        with pytest.raises(UnavailableError, match="status -9"):
            await call
        await pool.parse(INT)
        [idle] = pool.pids
        os.kill(idle, signal.SIGKILL)
        os.waitid(os.P_PID, idle, os.WEXITED | os.WNOWAIT)
        assert (await pool.parse(INT)).canonical == '"int"'

    run(test)


def test_closing_fails_the_call_in_progress_and_later_ones(run):
    async def test(pool):
        call = await busy(pool)
        await pool.close()
        for each in (call, pool.parse(INT)):
            with pytest.raises(UnavailableError, match="shutting down"):
                await each

    run(test)


def test_the_server_loads_no_schema_library():
    program = "import sys, odradek.registry.formats.pool; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert "odradek.registry.formats.pool" in loaded
    assert {"google.protobuf", "grpc_tools", "jsonschema", "fastavro"}.isdisjoint(loaded)
