"""Records that have to be rebuilt one by one become a batch in a process of their own.

They are messages of producers older than Kafka 0.11 (Produce 0 to 2), or batches with gaps in their offset deltas.
Rebuilding is a loop over every record, which in the broker would hold the interpreter lock against all other requests.
A request waits in a queue, whose worker has the process convert and then appends. At the queue's bound, and without a
process, the request's own thread converts: slower, with the same result.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.broker.requests.registry import Call
from odradek.log.partition.down_conversion import Convert
from odradek.log.topic_partition import TopicPartition

Entries = dict[TopicPartition, Any]


def convert_and_append(call: Call[Any], entries: Entries, append: Callable[[Entries], None]) -> None:
    """Call `append`, now or on the queue's thread, with `entries` or what has been made of them."""
    queue = call.broker.up_conversions
    if queue is None or not entries:
        append(entries)
        return

    def job(_: Convert) -> None:
        for tp in entries:
            log = call.broker.replica_manager.partitions.get_log(tp)
            if log is not None:
                entries[tp] = queue.up_convert(entries[tp], log.config) or entries[tp]
        append(entries)

    def failed(error: Exception) -> None:
        if not call.answered:
            call.close_connection()

    if not queue.run(job, failed):
        append(entries)
