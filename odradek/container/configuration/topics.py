"""wurstmeister's `KAFKA_CREATE_TOPICS`: `name:partitions:replicas[:cleanup.policy]`, separated by commas."""

from __future__ import annotations

import re

from odradek.container.plan import Plan, RefusedError, Topic
from odradek.controller.topic_names import check_topic_name
from odradek.network.protocol.errors import ApiError

VARIABLE = "KAFKA_CREATE_TOPICS"
_POLICY = "(?:compact|delete)"
# The original passes the fourth field to a shell, and services use that to add further `--config` options.
_ENTRY = re.compile(rf"([^:]+):([1-9]\d*):([1-9]\d*)(?::({_POLICY}(?:,{_POLICY})?)?((?:\s+--config[= ][\w.]+=\S+)*))?")


def collect(plan: Plan) -> None:
    separators = plan.variable(f"{VARIABLE}_SEPARATOR", ",").replace("$'\\n'", "\n").replace("$'\n'", "\n")
    for entry in re.split(f"[{re.escape(separators)}]", plan.variable(VARIABLE)):
        if entry.strip():
            plan.topics.append(_topic(entry.strip().strip("\"'")))


def _topic(entry: str) -> Topic:
    match = _ENTRY.fullmatch(entry)
    if match is None:
        raise RefusedError(f"{VARIABLE}: {entry!r} is not name:partitions:replicas[:cleanup.policy]")
    try:
        check_topic_name(match[1])
    except ApiError as error:
        raise RefusedError(f"{VARIABLE}: {error}") from None
    config = dict(re.findall(r"--config[= ]([\w.]+)=(\S+)", match[5] or ""))
    return Topic(match[1], int(match[2]), int(match[3]), config | ({"cleanup.policy": match[4]} if match[4] else {}))
