"""What of a Fetch answer a consumer may see: no control batches, nothing of aborted transactions (KIP-98)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import heappop

from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.old_formats import LegacyBatch, iter_entries


def with_visibility(
    records: Buffer, aborted: Iterable[tuple[int, int]]
) -> Iterator[tuple[RecordBatch | LegacyBatch, bool]]:
    """The complete batches, each with whether its records may be seen.

    `aborted` are the first offset and the producer id of each aborted transaction, as the answer names them; none to a
    reader of uncommitted records. Raises what `iter_entries` raises.
    """
    waiting = sorted(aborted)
    open_ids: set[int] = set()
    for batch in iter_entries(records):
        yield (
            batch,
            not is_hidden(
                waiting, open_ids, batch.last_offset, batch.producer_id, batch.is_control, batch.is_transactional
            ),
        )


def is_hidden(
    waiting: list[tuple[int, int]],
    open_ids: set[int],
    last_offset: int,
    producer_id: int,
    is_control: bool,
    is_transactional: bool,
) -> bool:
    """Whether a batch is a marker or aborted. Call it for each batch of a read, in order.

    It updates `waiting`, which starts as the sorted (first offset, producer id) of the read's aborted transactions, and
    `open_ids`, the producers that are within such a transaction, which starts empty.
    """
    while waiting and waiting[0][0] <= last_offset:
        open_ids.add(heappop(waiting)[1])
    if is_control:
        open_ids.discard(producer_id)
        return True
    return is_transactional and producer_id in open_ids
