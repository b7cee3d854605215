"""Merging state batches, compared with a model that keeps every offset."""

import random
from itertools import groupby

import pytest

from odradek.broker.coordinators.share.persister import StateBatch
from odradek.broker.coordinators.share.shard import merge


def as_batches(ranks):
    runs = groupby(enumerate(sorted(ranks)), key=lambda item: (item[1] - item[0], ranks[item[1]]))
    found = [(rank, [offset for _, offset in run]) for (_, rank), run in runs]
    return [StateBatch(offsets[0], offsets[-1], state, count) for (count, state), offsets in found]


@pytest.mark.parametrize("seed", range(10))
def test_merging_equals_the_model(seed):
    chance = random.Random(seed)
    merged, ranks, start = [], {}, -1
    for _ in range(300):
        start += chance.choice([0, 0, 1, 5])
        firsts = [max(start + chance.randint(-5, 40), 0) for _ in range(chance.randrange(4))]
        changes = [
            StateBatch(f, f + chance.randint(-1, 9), chance.choice([0, 2]), chance.randint(1, 2)) for f in firsts
        ]
        for first, last, state, count in changes:
            for offset in range(first, last + 1):
                ranks[offset] = max(ranks.get(offset, (0, 0)), (count, state))
        ranks = {offset: rank for offset, rank in ranks.items() if offset >= start}
        before, stored = list(merged), merged
        merged = merge(stored, changes, start)
        assert merged == as_batches(ranks)
        assert stored == before
