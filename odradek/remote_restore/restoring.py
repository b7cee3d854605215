"""The steps of a restore: it checks the source and the target, copies the segments, and starts the new topic."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol, TypeVar

from odradek.client.errors import CommandError
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import Place
from odradek.log.remote.store.opening import location_of
from odradek.platform.chance import Chance
from odradek.remote_restore.copying import Copier
from odradek.remote_restore.displaced import Displaced
from odradek.remote_restore.sources import GAPS_ADVICE, Source, SourcePartition, find_topic, read_source
from odradek.remote_restore.target import Target, check_retention, while_closed

_T = TypeVar("_T")


class Bar(Protocol):
    """Shows how many bytes are done."""

    def show(self, done: int, /) -> None: ...


Progress = Callable[[str, int], AbstractContextManager[Bar]]
"""Opens a bar with a label and a total."""


@dataclass(frozen=True, kw_only=True)
class Order:
    """What to restore, and how."""

    topic: str
    cluster_id: str | None
    topic_id: str | None
    displaced: Displaced | None
    allows_gaps: bool
    configs: Mapping[str, str]
    """These override the source's."""
    replication_factor: int
    to_url: str
    names_to_store: bool
    """Whether the user has named the target's store. Otherwise it is taken to be the source's."""
    is_dry_run: bool


def restore_topic(
    order: Order,
    store: Store,
    to_store: Store,
    target: Target,
    chance: Chance,
    progress: Progress,
    warn: Callable[[str], None],
) -> tuple[Source, list[int]]:
    """Return the source as it was read, and the first offsets of the new topic's partitions.

    Raises CommandError, StoreError, ApiError and OSError.
    """
    clock, target_id, reader = target.client.clock, target.topic_id(), Reader(store)
    found = find_topic(store, order.topic, order.cluster_id, order.topic_id, target_id)
    source = read_source(reader, found, order.displaced, order.allows_gaps)
    count = len(source.partitions)
    if not order.allows_gaps and (faulty := [it for it in source.partitions if it.faults]):
        raise CommandError(f"{faulty[0].place}: {faulty[0].faults[0]}; {GAPS_ADVICE}")
    is_copied = target_id is not None and target.is_tiered()
    if is_copied and not order.allows_gaps:
        target.check_restored(source, to_store)
    elif is_copied:
        target.check_count(count)
    elif target_id is not None:
        target.check_empty(count)
    configs, effective = target.plan(source, order.configs, order.replication_factor, target_id is not None)
    check_store(target.store_url(), order.to_url, order.names_to_store, warn)
    if not is_copied:
        check_configs(source, configs)
        check_retention(source, effective, order.configs, clock.wall_ms())
    copier = Copier(reader, to_store, count, clock, chance, lambda _: None, order.allows_gaps)
    if order.is_dry_run:
        copies: Sequence[Place | None] = [None] * count if target_id is None else target.places()
        source = _each_partition(progress, "Reading", source, copier, partial(Copier.rehearse, mends=False), copies)
        return source, [each.manifest.log_start_offset for each in source.partitions]
    if target_id is None:
        target.create(count, order.replication_factor)
    if not is_copied:
        target.close_to_producers()
    with nullcontext() if is_copied and target.is_open() else while_closed(target.name, warn):
        if is_copied:
            source = _each_partition(progress, "Checking", source, copier, Copier.rehearse, target.places())
            target.check_restored(source, to_store)
        else:
            source = _each_partition(progress, "Copying", source, copier, Copier.copy, target.places())
            target.check_empty(count)
        target.start(source, configs)
    return source, target.first_offsets(count)


def check_configs(source: Source, planned: Mapping[str, str]) -> None:
    """Refuse to let the brokers' default retention delete the records of a topic whose own is not known."""
    if source.configs is None and "retention.ms" not in planned:
        raise CommandError(
            "the store has lost the topic's configs; give them with --config, at least as --config retention.ms=-1"
        )


def check_store(of_brokers: str, url: str, is_explicit: bool, warn: Callable[[str], None]) -> None:
    """Refuse another store than the brokers'. A folder that the user names may be theirs under another mount point."""
    if location_of(of_brokers) == location_of(url):
        return
    if not of_brokers and not is_explicit:
        raise CommandError("the target cluster does not reveal its store; name it with --to-store", exit_code=2)
    if of_brokers and not (is_explicit and of_brokers.startswith("file:") and url.startswith("file:")):
        advice = "name it with --to-store or --to-store-config"
        raise CommandError(f"the target cluster uses the store {of_brokers}; {advice}", exit_code=2)
    if of_brokers:
        warn(f"the target cluster uses the store {of_brokers}; the restore fails unless {url} is the same folder")


def _each_partition(
    progress: Progress,
    label: str,
    source: Source,
    copier: Copier,
    work: Callable[[Copier, SourcePartition, _T], SourcePartition],
    places: Sequence[_T],
) -> Source:
    done = 0
    with progress(label, sum(each.manifest.size for each in source.partitions)) as bar:

        def advance(size: int) -> None:
            nonlocal done
            done += size
            bar.show(done)

        copier = replace(copier, progress=advance)
        pairs = zip(source.partitions, places, strict=True)
        return replace(source, partitions=[work(copier, each, place) for each, place in pairs])
