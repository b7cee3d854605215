"""WriteShareGroupState (key 85, versions 0-1): a partition leader stores changes to its state.

Versions: 1 the delivery complete count (KIP-1226).
"""

from __future__ import annotations

from odradek.broker.coordinators.share.wire import WRITE
from odradek.broker.requests.checks.share_state import error_form, serve
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.write_share_group_state import WriteShareGroupStateRequest


@api(ApiKey.WRITE_SHARE_GROUP_STATE, versions=(0, 1), audit=None, error_form=error_form(WRITE), kafka4_from=0)
def handle(call: Call[WriteShareGroupStateRequest]) -> None:
    serve(WRITE, call)
