"""InitializeShareGroupState (key 83, version 0): a group coordinator creates the state of share partitions."""

from __future__ import annotations

from odradek.broker.coordinators.share.wire import INITIALIZE
from odradek.broker.requests.checks.share_state import error_form, serve
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.initialize_share_group_state import InitializeShareGroupStateRequest


@api(ApiKey.INITIALIZE_SHARE_GROUP_STATE, versions=(0, 0), audit=None, error_form=error_form(INITIALIZE), kafka4_from=0)
def handle(call: Call[InitializeShareGroupStateRequest]) -> None:
    serve(INITIALIZE, call)
