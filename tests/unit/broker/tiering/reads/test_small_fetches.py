"""Fetches of a sixteenth of a chunk, from three times as many partitions as the cache has chunks."""

import pytest

from odradek.broker.tiering.reads.chunk_cache import PROTECTED_MS, TURN_MS
from odradek.network.protocol.errors import ErrorCode
from tests.unit.broker.tiering.reading import BATCH, TieredBroker, offsets_of

BATCHES, CACHED, PARTITIONS = 48, 6, 18
CHUNK = 16 * BATCH


@pytest.fixture
def broker(tmp_path, monkeypatch):
    monkeypatch.setattr("odradek.log.remote.upload.CHUNK_BYTES", CHUNK)
    broker = TieredBroker(tmp_path, PARTITIONS, fetch_cache_bytes=CACHED * CHUNK)
    for number in range(PARTITIONS):
        broker.fill(BATCHES, number)
        broker.upload(number)
    return broker


def fetch(broker, positions, numbers, **options):
    """As in a session, a partition that returns records moves to the end."""
    results = broker.read({number: positions[number] for number in numbers}, each_bytes=BATCH, **options)
    for number, result in zip(numbers, results, strict=True):
        assert not result.error
        if result.size:
            assert offsets_of(result) == [positions[number]]
            if (following := positions.pop(number) + 1) < BATCHES:
                positions[number] = following
        result.release()
    assert broker.pool._cache.size <= CACHED * CHUNK


def wait(broker, ms):
    broker.clock.advance(ms)
    broker.scheduler.tick()


@pytest.mark.parametrize(
    ("consumers", "pause_ms", "max_bytes", "limit"),
    [
        (1, 10, 1 << 20, 1.1),
        (1, 10, BATCH, 1.1),
        (3, 10, 1 << 20, 1.5),
        (1, PROTECTED_MS - 100, 1 << 20, 2),
        (1, 3 * PROTECTED_MS, 1 << 20, 2),
        (1, 60_000, 1 << 20, 2),
        (3, 3 * PROTECTED_MS, 1 << 20, 2),
        (PARTITIONS, 10, 1 << 20, 2),
        (PARTITIONS, 3 * PROTECTED_MS, 1 << 20, 2),
    ],
)
def test_less_than_twice_the_served_bytes_are_downloaded(broker, consumers, pause_ms, max_bytes, limit):
    positions = dict.fromkeys(range(PARTITIONS), 0)
    for _ in range(2 * PARTITIONS * BATCHES):
        for consumer in range(consumers):
            if numbers := [number for number in positions if number % consumers == consumer]:
                fetch(broker, positions, numbers, max_bytes=max_bytes)
        if not positions:
            break
        wait(broker, pause_ms)
    assert not positions
    assert 1 <= broker.metric("RemoteFetchBytesPerSec") / (PARTITIONS * BATCHES * BATCH) < limit


def test_slow_readers_keep_another_waiting_for_one_turn_at_most(broker):
    positions, began_ms = dict.fromkeys(range(CACHED + 1), 0), broker.clock.monotonic_ms()
    fetch(broker, positions, list(range(CACHED)))
    while not positions[CACHED]:
        assert broker.clock.monotonic_ms() - began_ms <= TURN_MS + PROTECTED_MS
        wait(broker, PROTECTED_MS - 100)
        fetch(broker, positions, list(positions))


def test_a_slice_is_verified(broker):
    positions = dict.fromkeys(range(PARTITIONS), 0)
    for number in range(PARTITIONS):
        fetch(broker, positions, [number])
        wait(broker, TURN_MS)
    broker.store.damage(broker.key(broker.remote.manifest.segments[0]), 5 * BATCH + 13)  # no batch's CRC covers it
    before = broker.metric("RemoteFetchBytesPerSec")
    assert offsets_of(broker.read(9, each_bytes=BATCH)) == [9]
    assert broker.metric("RemoteFetchBytesPerSec") - before <= 2 * BATCH
    assert broker.read(5, each_bytes=BATCH).error is ErrorCode.CORRUPT_MESSAGE
