"""`Cluster.compact` in a follower, which learns the high watermark only with a later fetch."""

from itertools import chain, repeat
from unittest.mock import Mock, PropertyMock

from odradek.dev.cluster.cleanup import compact_logs
from odradek.timer.clock import UnfrozenClock


def test_the_pass_begins_when_the_records_are_known_to_be_committed():
    log, logs, cleaned_below = Mock(log_end_offset=42), Mock(), []
    type(log).high_watermark = PropertyMock(side_effect=chain([41, 41], repeat(42)))
    logs.logs_by_topic.return_value, logs.cleaner.manager.requested = [log], set()

    def step(_):
        cleaned_below.append(log.high_watermark)
        logs.cleaner.manager.requested.clear()

    logs.cleaner.step = step
    compact_logs(logs, UnfrozenClock(), "orders")
    assert cleaned_below == [42]
