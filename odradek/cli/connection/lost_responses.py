"""Tells the user when a command's report may be that of a retry, which found its work already done.

The request is still retried, so that the cluster ends up in the state that the user asked for.
"""

from __future__ import annotations

from typing import Any

import click

from odradek.cli.terminal.output import warn
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.message import Request

_WARNED = "odradek.lost-responses"


def warn_of_lost_response(context: click.Context, request: Request) -> None:
    name, warned = type(request).__name__.removesuffix("Request"), context.meta.setdefault(_WARNED, set())
    if _retry_reports_otherwise(request) and name not in warned:
        warned.add(name)
        warn(
            f"the response to {name} was lost, so its outcome is unknown. It may have taken effect, even if a retry "
            "fails or finds nothing to do"
        )


def is_outcome_unknown() -> bool:
    """Whether the running command has warned, and so must not claim that it has changed nothing."""
    return bool(click.get_current_context().meta.get(_WARNED))


def _retry_reports_otherwise(request: Any) -> bool:
    """Whether a retry of a request that has already taken effect would get another response.

    Requests that read, or that set a value, get the same response each time.
    """
    match request.API_KEY:
        case ApiKey.DELETE_TOPICS | ApiKey.DELETE_ACLS | ApiKey.ELECT_LEADERS:
            return True
        case ApiKey.DELETE_GROUPS | ApiKey.OFFSET_DELETE | ApiKey.DELETE_SHARE_GROUP_OFFSETS:
            return True
        case ApiKey.CREATE_TOPICS | ApiKey.CREATE_PARTITIONS | ApiKey.UPDATE_FEATURES:
            return not request.validate_only
        case ApiKey.ALTER_USER_SCRAM_CREDENTIALS:
            return bool(request.deletions)
        case ApiKey.ALTER_PARTITION_REASSIGNMENTS:  # a cancellation has no replicas
            return any(each.replicas is None for topic in request.topics for each in topic.partitions)
        case ApiKey.DELETE_RECORDS:  # `log give-up` sends only a tag, and -1 means the current end
            return bool(request.unknown_tags) or any(each.offset < 0 for t in request.topics for each in t.partitions)
    return False
