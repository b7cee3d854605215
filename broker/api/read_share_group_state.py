"""ReadShareGroupState (key 84, version 0): a partition leader loads its state and fences earlier leaders."""

from __future__ import annotations

from odradek.broker.coordinators.share.wire import READ
from odradek.broker.requests.checks.share_state import error_form, serve
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.read_share_group_state import ReadShareGroupStateRequest


@api(ApiKey.READ_SHARE_GROUP_STATE, versions=(0, 0), audit=None, error_form=error_form(READ), kafka4_from=0)
def handle(call: Call[ReadShareGroupStateRequest]) -> None:
    serve(READ, call)
