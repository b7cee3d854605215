"""DeleteShareGroupState (key 86, version 0): a group coordinator deletes the state of share partitions."""

from __future__ import annotations

from odradek.broker.coordinators.share.wire import DELETE
from odradek.broker.requests.checks.share_state import error_form, serve
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.delete_share_group_state import DeleteShareGroupStateRequest


@api(ApiKey.DELETE_SHARE_GROUP_STATE, versions=(0, 0), audit=None, error_form=error_form(DELETE), kafka4_from=0)
def handle(call: Call[DeleteShareGroupStateRequest]) -> None:
    serve(DELETE, call)
