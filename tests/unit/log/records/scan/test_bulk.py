"""The bulk scan in C and in Python."""

import random

from tests import sized
from tests.support import histories
from tests.support.bulk_twins import compare_bulk
from tests.support.native_walk import compiled


def test_the_twins_agree_on_whole_and_changed_logs(tmp_path_factory):
    native, rng, records = compiled(tmp_path_factory), random.Random(1), 0
    for _ in range(sized.count(150)):
        log = [data for _, data in histories.batches(rng, histories.any_pair, 3)]
        for changes in range(12):
            data = bytearray(b"".join(log))
            for _ in range(changes // 3):
                data[min(rng.randrange(len(data)), rng.randrange(200))] = rng.choice((0, 1, 127, 128, 255, changes))
            data = bytes(data[: rng.choice((None, rng.randrange(1, len(data))))])
            records += compare_bulk(native, data, data)
    assert records > sized.count(5000)
