"""The differences from Kafka that are intended. Each name is a case in the table of docs/kafka-4.md."""

import json
from typing import NamedTuple


class Scene(NamedTuple):
    """A step, and both brokers' responses and states before and after it."""

    step: str
    options: dict
    history: list
    """The earlier steps, each with Kafka's part of the transcript."""
    ours_before: dict
    kafka_before: dict
    ours: dict
    kafka: dict


def explanation(scene, delta):
    """The case that explains one differing value, or None. The comparison continues."""
    return next((name for name, applies in VALUES.items() if applies(scene, delta)), None)


def divergence(scene):
    """The case that explains why the brokers' states differ from this step on, or None. The comparison ends."""
    return next((name for name, applies in DIVERGENCES.items() if applies(scene)), None)


def _start_offset_is_current(scene, delta):
    """Kafka stores a start offset only with an acknowledgement, and before applying that. Until then it has no lag."""
    if delta.path.endswith(".partitions.start_offset"):
        return delta.ours > delta.kafka
    if not delta.path.endswith(".partitions.lag"):
        return False
    return delta.kafka is None and any(
        each["start_offset"] == -1 and each["partition_index"] == 0
        for topic in scene.kafka["share_offsets"].get("topics", ())
        for each in topic["partitions"]
    )


def _ranges_are_joined(scene, delta):
    def acquired(state):
        return [
            (offset, each["delivery_count"])
            for topic in state["responses"][0].get("responses", ())
            for partition in topic["partitions"]
            for each in partition.get("acquired_records", ())
            for offset in range(each.get("first_offset", 0), each.get("last_offset", 0) + 1)
        ]

    return ".acquired_records" in delta.path and sorted(acquired(scene.ours)) == sorted(acquired(scene.kafka))


def _reset_begins_an_epoch(scene, delta):
    """Every epoch is ahead by the number of resets."""

    def lead(ours, kafka):
        return ours.get("group", {}).get("group_epoch", 1) - kafka.get("group", {}).get("group_epoch", 1)

    if "share_offsets" not in scene.kafka or not delta.path.endswith(
        ("group_epoch", "assignment_epoch", "member_epoch")
    ):
        return False
    expected = lead(scene.ours_before, scene.kafka_before)
    expected += scene.step == "alter_share_offsets" and lead(scene.ours, scene.kafka) != expected
    return (delta.ours or 0) - (delta.kafka or 0) == expected


def _deleted_state_is_gone(scene):
    """Kafka's leader keeps a share-partition in memory until the connections of the group's sessions close."""
    has_fetched = is_stale = False
    for (step, _), seen in scene.history:
        text = json.dumps(seen["responses"])
        has_fetched |= "acquired_records" in text
        if step in ("delete_group", "delete_share_offsets", "alter_share_offsets"):
            is_stale |= has_fetched and "NON_EMPTY_GROUP" not in text
    is_different = scene.ours["responses"] != scene.kafka["responses"]
    return is_stale and is_different and scene.step in ("share_fetch_records", "acknowledge", "share_leave")


VALUES = {
    "A share-partition's start offset and lag": _start_offset_is_current,
    "Adjacent ranges of acquired records": _ranges_are_joined,
    "A share group's offsets are reset": _reset_begins_an_epoch,
}
DIVERGENCES = {
    "A share group's state is deleted or reset while a former member is connected": _deleted_state_is_gone,
}
