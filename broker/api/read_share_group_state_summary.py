"""ReadShareGroupStateSummary (key 87, versions 0-1): the start offsets of share partitions.

Versions: 1 the delivery complete count (KIP-1226).
"""

from __future__ import annotations

from odradek.broker.coordinators.share.wire import SUMMARIZE
from odradek.broker.requests.checks.share_state import error_form, serve
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest


@api(
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY, versions=(0, 1), audit=None, error_form=error_form(SUMMARIZE), kafka4_from=0
)
def handle(call: Call[ReadShareGroupStateSummaryRequest]) -> None:
    serve(SUMMARIZE, call)
