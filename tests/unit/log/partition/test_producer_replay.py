"""The replay of producers by the bulk scan, compared with that of every intact batch."""

import os
import random
from pathlib import Path

import pytest

from odradek.log.partition import producer_replay
from odradek.log.producers.state import ProducerStateManager
from odradek.timer.clock import ManualClock
from tests import sized
from tests.support import histories


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_any_range_gives_the_same_state_also_with_damage(tmp_path, monkeypatch, seed):
    rng, clock = random.Random(seed), ManualClock()
    log = histories.recovered(tmp_path / "any-0", rng, histories.any_pair, clock)
    segment = max(log.segments, key=lambda each: each.size)
    path, offsets = Path(segment.path), range(segment.base_offset, segment.read_next_offset() + 1)
    intact, positions = path.read_bytes(), [position for position, _ in segment.records.batches()]

    def state(batches):
        producers = ProducerStateManager(log.topic_partition, os.devnull, clock)
        producer_replay.load_producers(producers, batches)
        return producers.entries(), producers.first_unstable_offset

    for _ in range(40):
        monkeypatch.setattr(producer_replay, "READ_BYTES", rng.choice((100, 3000, 1 << 20)))
        data = bytearray(intact)
        data[rng.choice(positions) + rng.choice((5, 9, 30))] ^= rng.randrange(2)  # base offset, length or content
        path.write_bytes(data)
        start, end = sorted(rng.sample(offsets, 2))
        found = state(producer_replay._batches_to_replay(segment, start, end))
        assert found == state(producer_replay.batches_past_damage(segment, start, end))
    log.close()
