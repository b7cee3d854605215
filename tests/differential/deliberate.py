"""The differences from Kafka that are intended. Each name is a case in a table of docs/kafka/differences.md."""

import json
from itertools import takewhile
from typing import NamedTuple


class Scene(NamedTuple):
    """A step, and each broker's responses and state after it."""

    step: str
    options: dict
    ours: dict
    kafka: dict


def explanation(scenes, delta):
    """The case that explains one differing value in the last scene, or None. The comparison continues."""
    return next((name for name, applies in VALUES.items() if applies(scenes, delta)), None)


def divergence(scenes):
    """The case that explains why the states differ from the last scene on, or None. The comparison ends."""
    return next((name for name, applies in DIVERGENCES.items() if len(scenes) > 1 and applies(scenes)), None)


# --- consumer groups ---


def _restart_finishes_the_rebalance(scenes):
    """Kafka keeps the old assignment, even if some partitions have no owner in it."""
    now, before = scenes[-1], scenes[-2].kafka["group"]
    ours, kafka = now.ours["group"], now.kafka["group"]
    # A rejoin migrates a group only if it comes from the static member that used the consumer protocol.
    if now.step != "classic_rejoin" and now.options.get("instance") is None and now.options.get("topics") != "":
        return False
    if now.step in ("classic_join", "classic_rejoin"):
        states = [group.get("group_state") for group in (before, ours, kafka)]
        return states == ["Reconciling", "PreparingRebalance", "Stable"]
    is_upgrade = now.step == "consumer_join" and "protocol_type" in before and "group_epoch" in kafka
    is_unfinished = before.get("group_state") != "Stable" or _targets(ours) != _targets(kafka)
    return is_upgrade and is_unfinished and ours.get("group_epoch") == kafka["group_epoch"] + 1


def _refused_join_or_reset_changes_nothing(scenes):
    """Kafka forgets an empty consumer group when it refuses a JoinGroup's member id, and creates a share group when it
    refuses every partition of a reset."""
    before, now = scenes[-2:]
    states = [state["group"].get("group_state") for state in (now.ours, now.kafka)]
    expected = {"classic_rejoin": ["Empty", None], "alter_share_offsets": [None, "Empty"]}.get(now.step)
    is_refused = all("error_code" in json.dumps(state["responses"]) for state in (now.ours, now.kafka))
    return states == expected and is_refused and now.ours["group"] == before.ours["group"]


def _refused_commit_creates_no_group(scenes):
    """Kafka creates an empty classic group in memory, and later requests find it. Descriptions show it, and members
    that join it, only after the next write to its partition of the offsets topic. Nothing else may differ."""
    now = scenes[-1]

    def is_missing(state):
        return state["group"].get("error_code") == "GROUP_ID_NOT_FOUND"

    def responds(state, *codes):
        return any(f'"{code}"' in json.dumps(state["responses"]) for code in codes)

    since = [now, *takewhile(lambda each: is_missing(each.ours), reversed(scenes[:-1]))]
    if not any(is_missing(each.ours) and responds(each.kafka, "OFFSET_METADATA_TOO_LARGE") for each in since):
        return False
    if not is_missing(now.kafka) and now.kafka["group"].get("group_state") != "Empty":
        return False
    differing = {key for key in now.ours | now.kafka if now.ours.get(key) != now.kafka.get(key)}
    if is_missing(now.ours):
        has_looked = responds(now.ours, "GROUP_ID_NOT_FOUND", "ILLEGAL_GENERATION")
        if now.step == "list_groups":  # a sequence has one group
            unlisted = [{key: each[key] for key in each.keys() - {"groups"}} for each in now.kafka["responses"]]
            has_looked = now.ours["responses"] == unlisted
        return differing <= ({"group", "responses"} if has_looked else {"group"})
    if now.step in ("share_join", "alter_share_offsets") and responds(now.kafka, "GROUP_ID_NOT_FOUND"):
        return differing <= {"group", "responses", "share_offsets"}  # the name is taken by a group of another type
    return "join" in now.step and is_missing(now.kafka) and differing == {"group"}


def _only_subscribers_get_partitions(scenes):
    """Kafka assigns as if all members had the same subscription: the new member's empty one, or the others'."""
    before, now = scenes[-2:]

    def is_misassigned(state):
        members = state["group"].get("members", ())
        if "owners" in state["group"]:
            return not state["group"]["owners"] or not all(each.get("has_its_target", True) for each in members)
        owners = [each for each in members if "target_assignment" in each]
        return not owners or not all("subscribed_topic_names" in each for each in owners)

    is_due = now.step == "consumer_restart" or (
        "join" in now.step and before.kafka["group"].get("group_state") == "Assigning"
    )
    return is_due and not now.options.get("topics") and is_misassigned(now.kafka) and not is_misassigned(now.ours)


def _targets(group):
    return {
        (topic["topic_name"], number)
        for member in group.get("members", ())
        for topic in member.get("target_assignment", {}).get("topic_partitions", ())
        for number in topic["partitions"]
    }


# --- transactions ---


def _fenced_producer_is_told(scenes, delta):
    """Kafka takes the request for a retry of the end of a transaction that a later, version 1 producer ended."""
    now = scenes[-1]
    if now.step != "end_transaction" or not delta.path.startswith("responses."):
        return False
    versions = _versions(scenes)
    is_replaced = versions[now.options["producer"]] == 2 and list(versions.values())[-1] == 1
    errors = [state["responses"][0].get("error_code") for state in (now.ours, now.kafka)]
    return is_replaced and errors == ["PRODUCER_FENCED", None]


def _refused_write_changes_nothing(scenes):
    """After it has refused a write, Kafka checks the first sequence of the same producer id by that write's version."""
    now, versions = scenes[-1], _versions(scenes)
    if now.step != "produce" or now.options.get("skips") != 1 or now.options["producer"] not in versions:
        return False
    was_refused = any(
        scene.step == "produce"
        and scene.options["partition"] == now.options["partition"]
        and "error_code" in json.dumps(scene.kafka["responses"])
        and versions[scene.options["producer"]] != versions[now.options["producer"]]
        for scene in scenes
    )
    refusals = ["OUT_OF_ORDER_SEQUENCE_NUMBER" in json.dumps(state["responses"]) for state in (now.ours, now.kafka)]
    is_version_2 = versions[now.options["producer"]] == 2
    return was_refused and refusals == [is_version_2, not is_version_2]


def _versions(scenes):
    """The transaction version of each producer, oldest first."""
    return {scene.options["producer"]: scene.options["version"] for scene in scenes if scene.step == "init_producer"}


# --- share groups ---


def _start_offset_is_current(scenes, delta):
    """Kafka stores a start offset only with an acknowledgement, and before applying that. Until then it has no lag."""
    if delta.path.endswith(".partitions.start_offset"):
        return delta.ours > delta.kafka
    topics = scenes[-1].kafka.get("share_offsets", {}).get("topics", ())
    starts = [topic["partitions"][0]["start_offset"] for topic in topics if topic["topic_name"] == "x"]
    return delta.path.endswith(".partitions.lag") and delta.kafka is None and starts == [-1]


def _share_epochs_are_counted_differently(scenes, delta):
    """The distance between the brokers' epochs grows by one with a reset, and falls by one for new partitions."""
    if "share_offsets" not in scenes[-1].kafka or not delta.path.endswith("_epoch"):
        return False
    epochs = [tuple(state["group"].get("group_epoch", 1) for state in scene[2:]) for scene in scenes]
    if not delta.path.endswith("group_epoch"):
        return (delta.ours, delta.kafka) in epochs
    (ours_before, kafka_before), (ours, kafka) = epochs[-2:]
    change = (ours - kafka) - (ours_before - kafka_before)
    return change in (0, {"alter_share_offsets": 1, "change_topics": -1}.get(scenes[-1].step))


def _denied_topic_has_no_id(scenes, delta):
    now = scenes[-1]
    is_denied = now.step == "alter_share_offsets" and "TOPIC_AUTHORIZATION_FAILED" in json.dumps(now.kafka["responses"])
    return is_denied and delta.path == "responses.responses.topic_id" and delta.ours is None


def _acquired(state):
    return sorted(
        (offset, each["delivery_count"])
        for response in state["responses"]
        if isinstance(response, dict)
        for topic in response.get("responses", ())
        for partition in topic.get("partitions", ())
        for each in partition.get("acquired_records", ())
        for offset in range(each.get("first_offset", 0), each.get("last_offset", 0) + 1)
    )


def _ranges_are_cut_differently(scenes, delta):
    return ".acquired_records" in delta.path and _acquired(scenes[-1].ours) == _acquired(scenes[-1].kafka)


def _redelivery_ends_elsewhere(scenes):
    """One broker acquires the same records as the other and then some more."""
    fewer, more = sorted((_acquired(scenes[-1].ours), _acquired(scenes[-1].kafka)), key=len)
    return 0 < len(fewer) < len(more) and more[: len(fewer)] == fewer and any(count > 1 for _, count in more)


def _deleted_state_is_gone(scenes):
    """Kafka's leader keeps a share-partition in memory until the connections of the group's sessions close."""
    has_fetched = is_stale = False
    for scene in scenes:
        has_fetched |= bool(_acquired(scene.kafka))
        if scene.step in ("delete_group", "delete_share_offsets", "alter_share_offsets"):
            is_stale |= has_fetched and "NON_EMPTY_GROUP" not in json.dumps(scene.kafka["responses"])
    now = scenes[-1]
    if now.step == "share_fetch_records":
        return is_stale and _acquired(now.ours) != _acquired(now.kafka)
    return is_stale and now.step in ("acknowledge", "share_leave") and now.ours["responses"] != now.kafka["responses"]


_RANGES = "The ranges of records in a ShareFetch response"
VALUES = {
    "A fenced producer's EndTxn 5 follows a version 1 producer's commit": _fenced_producer_is_told,
    "A share-partition's start offset and lag": _start_offset_is_current,
    "A share group's epoch": _share_epochs_are_counted_differently,
    _RANGES: _ranges_are_cut_differently,
    "A reset names a topic that the user may not read": _denied_topic_has_no_id,
}
DIVERGENCES = {
    "A member joins without topics while an assignment is due": _only_subscribers_get_partitions,
    "A request is refused": lambda scenes: any(
        applies(scenes)
        for applies in (
            _refused_join_or_reset_changes_nothing,
            _refused_commit_creates_no_group,
            _refused_write_changes_nothing,
        )
    ),
    "A rebalancing group changes protocol, because a static member restarts or a member joins without topics": (
        _restart_finishes_the_rebalance
    ),
    "Share state is deleted or reset while a former member is connected": _deleted_state_is_gone,
    _RANGES: _redelivery_ends_elsewhere,
}
