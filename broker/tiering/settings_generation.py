"""Shows that the settings of a tiered topic have gone back when ZooKeeper is restored from a backup."""

from __future__ import annotations

from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Create
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import UNFENCED, expect
from odradek.log.topic_partition import TopicPartition


def raise_generation(zk: ZkClient, tp: TopicPartition, lowest: int) -> int | None:
    """Raise a partition's settings generation to at least `lowest`, and return it; None if ZooKeeper fails.

    See `Leadership.generation`. A missing or unreadable one counts as 0. Blocks while ZooKeeper is down.
    """
    path = f"{paths.topic_partition(tp)}/settings_generation"  # every controller deletes it with the topic

    def number(data: bytes | None) -> int:
        return int(data) if data and data.isdigit() else 0

    try:
        zk.sync()
        found = zk.read(path)
        if (present := number(None if found is None else found[0])) >= lowest:
            return present
        if found is None:
            expect(zk.fenced([Create(path, b"%d" % lowest)], UNFENCED)[0], path)
        else:
            zk.update(path, lambda data: b"%d" % max(number(data), lowest))
    except ZkError:
        return None
    return lowest
