"""Local size, remote size and upload lag, for ``topics describe``."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.cli.output import warn
from odradek.cli.reassignment_files import by_topic
from odradek.client._tier_sizes import TierSizes, tier_sizes
from odradek.client.cures import describe
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.describe_log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest

_TIMEOUT_MS = 5_000


def sizes_at_leaders(client: ClusterClient, topics: Iterable[TopicMetadata]) -> dict[TopicPartition, TierSizes]:
    """An entry for every partition. A leader that does not respond or refuses gets a warning."""
    leaders = {TopicPartition(each.name, n): p.leader for each in topics for n, p in each.partitions.items()}
    found = dict.fromkeys(leaders, TierSizes())
    for broker in sorted(set(leaders.values()) - {-1}):
        led = by_topic(each for each, leader in leaders.items() if leader == broker)
        asked = [DescribableLogDirTopic(topic=name, partitions=numbers) for name, numbers in led.items()]
        try:
            response = client.call_broker(broker, DescribeLogDirsRequest(topics=asked, include_tiers=True), _TIMEOUT_MS)
        except (OSError, ApiError) as error:
            warn(f"cannot read the sizes on broker {broker}: {error}")
            continue
        if response.error_code:
            warn(f"cannot read the sizes on broker {broker}: {describe(response.error_code, None)}")
        found.update(tier_sizes(response))
    return found


def sizes_text(sizes: TierSizes | None) -> str:
    """The end of a partition's line; empty if it is not tiered."""
    labelled = zip(("LocalSize", "RemoteSize", "UploadLag"), sizes or (), strict=False)
    return "".join(f"\t{label}: {'unknown' if size is None else size}" for label, size in labelled)
