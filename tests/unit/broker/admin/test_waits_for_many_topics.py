"""A request for many topics is tried once for each topic of an update, and does not look at all of them each time."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from odradek.broker.admin.topics import DelayedCreatePartitions, DelayedDeleteTopics
from odradek.network.protocol.errors import ErrorCode

NAMES = [f"t{number}" for number in range(30)]


@pytest.mark.parametrize("creates", [True, False])
def test_the_lookups_grow_with_the_topics(creates):
    done, topics, respond = set(NAMES[:-1]), MagicMock(), MagicMock()
    topics.get.side_effect = lambda name, _: {0: SimpleNamespace(leader=1 if name in done else -1)}
    topics.__contains__.side_effect = lambda name: name not in done
    cache = SimpleNamespace(snapshot=SimpleNamespace(topics=topics))
    if creates:
        results = {name: SimpleNamespace(error_code=0) for name in NAMES}
        operation = DelayedCreatePartitions(1000, results, dict.fromkeys(NAMES, 1), cache, respond)
    else:
        operation = DelayedDeleteTopics(1000, dict.fromkeys(NAMES, ErrorCode.NONE), cache, respond)
    assert not any(operation.try_complete() for _ in NAMES)
    assert len(topics.mock_calls) < 2 * len(NAMES)
    done ^= {NAMES[0], NAMES[-1]}
    assert not operation.try_complete()
    done.update(NAMES)
    assert operation.try_complete()
    respond.assert_called_once()
