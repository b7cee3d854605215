"""The topic that a restore creates.

It is not tiered during the copy, so that brokers leave its manifests alone. It also refuses every batch until its
leaders have adopted the manifests: a record at offset 0 in leader epoch 0 would pass for a restored one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from odradek.client.admin.configs import DEFAULT_CONFIG, TOPIC_RESOURCE, alter_configs, describe_configs
from odradek.client.admin.log_dirs import describe_log_dirs
from odradek.client.admin.topics import create_topic, new_topic, try_topics
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import list_offsets
from odradek.client.offsets import EARLIEST, LATEST
from odradek.client.refusals import check_code
from odradek.copying.settings import SIZE_LIMIT, Extent, TopicSettings, expiring, portable
from odradek.log.remote.intent import TIERED
from odradek.log.remote.manifest_format import load
from odradek.log.remote.store.interface import Store, StoreError
from odradek.log.remote.store.layout import Place
from odradek.log.remote.store.opening import SETTING
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.remote_restore.copying import is_copy
from odradek.remote_restore.sources import Source
from odradek.timer.polling import wait_until

_NO_BATCHES = "0"
_POLL_MS = 200


@dataclass(frozen=True)
class Target:
    """Its methods raise CommandError, ApiError and OSError."""

    client: ClusterClient
    name: str
    timeout_ms: int

    def topic_id(self) -> bytes | None:
        """None if the topic does not exist."""
        topic = self.client.metadata([self.name]).topics[self.name]
        if topic.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return None
        check_code(topic.error, None, self.name)
        return topic.topic_id

    def places(self) -> list[Place]:
        topic, cluster_id = self.client.topic(self.name, refresh=True), self.client.metadata([]).cluster_id
        return [Place(cluster_id or "", self.name, topic.topic_id, number) for number in sorted(topic.partitions)]

    def store_url(self) -> str:
        """The brokers' setting, which DescribeConfigs does not list; empty without `Describe` on the cluster."""
        return describe_log_dirs(self.client, None, [], include_tiers=True).remote_store

    def _configs(self) -> list[Any]:
        (result,) = describe_configs(self.client, TOPIC_RESOURCE, [self.name])
        check_code(result.error_code, result.error_message, self.name)
        return list(result.configs)

    def is_tiered(self) -> bool:
        return any(each.name == TIERED and each.value == "true" for each in self._configs())

    def is_open(self) -> bool:
        return all(each.value != _NO_BATCHES for each in self._configs() if each.name == SIZE_LIMIT)

    def plan(
        self, source: Source, given: Mapping[str, str], replication_factor: int, exists: bool
    ) -> tuple[dict[str, str], dict[str, str]]:
        """The configs to set in the end, which the cluster has validated, and all that are then set anywhere."""
        present = self._configs() if exists else []
        own = TopicSettings.of(present).own
        if own.get(SIZE_LIMIT) == _NO_BATCHES:
            del own[SIZE_LIMIT]
        configs = {**portable(source.configs or {}, is_tiered=True), **own, **given, TIERED: "true"}
        if exists:
            check_code(*alter_configs(self.client, TOPIC_RESOURCE, self.name, configs.items(), validate_only=True))
        else:
            topic = new_topic(self.name, len(source.partitions), replication_factor, configs.items())
            (result,) = try_topics(self.client, [topic])
            check_code(result.error_code, result.error_message)
            present = result.configs or []
        chosen = {each.name: each.value for each in present if each.config_source != DEFAULT_CONFIG}
        return configs, {**chosen, **configs}

    def create(self, partitions: int, replication_factor: int) -> None:
        create_topic(self.client, self.name, partitions, replication_factor, [(SIZE_LIMIT, _NO_BATCHES)])
        self._wait(lambda: self.topic_id() is not None, "the brokers do not know the new topic")

    def close_to_producers(self) -> None:
        self._alter({SIZE_LIMIT: _NO_BATCHES})

    def check_empty(self, partitions: int) -> None:
        ends = self._ends(partitions)
        if any(ends):
            raise CommandError(f"topic {self.name} holds records; delete it, or name another with --as")

    def check_restored(self, source: Source, store: Store) -> None:
        """A tiered topic is accepted only as the result of an earlier run, with nothing produced since."""
        ends = self._ends(len(source.partitions))
        for each, place, end in zip(source.partitions, self.places(), ends, strict=True):
            loaded = load(store, place)
            copies, originals = loaded.manifest.segments if loaded else (), each.manifest.segments
            if originals:
                pairs = ((loaded and loaded.manifest.segment_at(it.end_offset - 1), it) for it in originals)
                differing = next((it for copy, it in pairs if copy and not is_copy(copy, it)), None)
                if differing is not None and end in (0, each.restored_end):
                    raise CommandError(
                        f"{place} differs from the source in offsets {differing.base_offset} to "
                        f"{differing.end_offset - 1}; it may have been restored with --allow-gaps. To restore the "
                        "source as it is now, name another topic with --as"
                    )
                is_copied = any(is_copy(copy, originals[-1]) for copy in copies[-2:])
            else:
                is_copied = (loaded.manifest.end_offset if loaded else 0) == each.restored_end
            if not is_copied or end not in (0, each.restored_end):
                problem = "holds records" if any(ends) else "is tiered already"
                raise CommandError(f"topic {self.name} {problem}; delete it, or name another with --as")

    def start(self, source: Source, configs: Mapping[str, str]) -> None:
        """Let the leaders adopt the manifests, and then accept records."""
        expected = [each.restored_end for each in source.partitions]
        if self.is_open() and self.is_tiered() and self._ends(len(expected)) == expected:
            self._alter(configs)  # an earlier run has finished, and producers may start at any moment
            return
        self._alter({**configs, SIZE_LIMIT: _NO_BATCHES})
        self._wait(
            lambda: self._ends(len(expected)) == expected,
            f"the brokers have not adopted the copy; check that it is in their {SETTING} and that they can reach it",
        )
        self._alter({SIZE_LIMIT: configs.get(SIZE_LIMIT)})

    def first_offsets(self, partitions: int) -> list[int]:
        return self._offsets(partitions, EARLIEST)

    def check_count(self, partitions: int) -> None:
        if (count := len(self.client.topic(self.name, refresh=True).partitions)) != partitions:
            raise CommandError(f"topic {self.name} exists with {count} partition(s), and the source has {partitions}")

    def _ends(self, partitions: int) -> list[int]:
        self.check_count(partitions)
        return self._offsets(partitions, LATEST)

    def _offsets(self, partitions: int, mark: int) -> list[int]:
        wanted = [TopicPartition(self.name, number) for number in range(partitions)]
        found: dict[TopicPartition, int] = {}

        def is_complete() -> bool:
            found.update(list_offsets(self.client, [each for each in wanted if each not in found], mark))
            return len(found) == partitions

        self._wait(is_complete, "a partition has no leader")
        return [found[each] for each in wanted]

    def _alter(self, changes: Mapping[str, str | None]) -> None:
        check_code(*alter_configs(self.client, TOPIC_RESOURCE, self.name, changes.items()), self.name)

    def _wait(self, is_done: Callable[[], bool], problem: str) -> None:
        if not wait_until(is_done, self.client.clock, self.timeout_ms, _POLL_MS):
            raise CommandError(f"{self.name}: {problem}; run the command again to continue")


@contextmanager
def while_closed(name: str, warn: Callable[[str], None]) -> Iterator[None]:
    """Around the steps during which the topic refuses records: a failure says that it stays so."""
    left = f"topic {name} is left with {SIZE_LIMIT}={_NO_BATCHES} and rejects records until a restore finishes"
    try:
        yield
    except CommandError as error:
        raise CommandError(f"{error}; {left}", error.exit_code) from None
    except StoreError as error:
        raise StoreError(f"{error}; {left}") from error
    except BaseException:
        warn(left)
        raise


def check_retention(source: Source, effective: Mapping[str, str], given: Mapping[str, str], now_ms: int) -> None:
    """Refuse a restore that retention would at once undo in part, unless the command sets that limit itself.

    `effective` lacks the defaults, which count from the restore.
    """
    for each in source.partitions:
        segments = [segment for segment in each.manifest.segments if segment.size]
        if not segments:
            continue
        oldest = segments[0]
        oldest_ms = oldest.max_timestamp if oldest.max_timestamp >= 0 else now_ms
        # A segment goes only once it is older than the retention, and the others alone reach the size.
        extent = Extent(oldest_ms + 1, oldest.size, each.manifest.size - oldest.size)
        for key in expiring(effective, extent, now_ms):
            if key not in given:
                raise CommandError(
                    f"with {key}={effective[key]}, the oldest records of {each.place} would expire at once; "
                    f"add --config {key}=-1 to keep all records, or another value to accept the expiry"
                )
