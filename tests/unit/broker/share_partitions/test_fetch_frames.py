"""The frame of a ShareFetch response, whose row has records, errors, a leader and a throttle time."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.broker.api.share_fetch import _respond
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.share_partitions.partition import Acquired
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.header import RequestHeader, decode_response
from odradek.network.server.requests.request import Request
from tests.support.rows import row_of

TOPIC = b"t" * 16
SERVED, ACKNOWLEDGED, MOVED, REFUSED = (ShareKey("queue", TOPIC, index) for index in range(4))


class Records:
    fd, position, size, is_released = 3, 0, 5, False

    def read(self):
        return b"batch"

    def release(self):
        self.is_released = True


def respond(version, records, reason):
    """The request, and the frame and the error codes that its connection is given."""
    raw = Request.__new__(Request)
    raw.spec, raw.header = API[ApiKey.SHARE_FETCH], RequestHeader(ApiKey.SHARE_FETCH, version, 7)
    raw.responder, raw.connection = Mock(), Mock()
    call = Mock(raw=raw, throttle_time_ms=250)
    call.broker.share_settings.of().lock_duration_ms = 30_000
    call.broker.replica_manager.partitions.get.return_value = SimpleNamespace(leader_id=2, leader_epoch=9)
    call.broker.metadata_cache.broker_node = lambda id_, _: {2: SimpleNamespace(id=2, host="h", port=1, rack=None)}.get(
        id_
    )
    results = {SERVED: Acquired(records, [(0, 4, 1)], 0), MOVED: ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "moved")}
    acknowledged = {SERVED: None, ACKNOWLEDGED: ApiError(ErrorCode.INVALID_RECORD_STATE, reason)}
    _respond(call, Mock(), acknowledged, {REFUSED: ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "no")}, results)
    call.charge_fetch.assert_called_once_with(5)
    call.start_throttle.assert_called_once_with(250)
    _, (frame,), error_codes = raw.responder.send.call_args.args
    return raw, frame, error_codes


@pytest.mark.parametrize("version", [1, 2])
def test_each_partition_has_its_outcome(version):
    raw, (before, records, after), error_codes = respond(version, Records(), "late")
    response = decode_response(raw.header, (before + records.read() + after)[4:])
    partitions = [
        (3, ErrorCode.TOPIC_AUTHORIZATION_FAILED, "no", 0, None, (-1, -1), b"", []),
        (0, 0, None, 0, None, (-1, -1), b"batch", [(0, 4, 1)]),
        (2, ErrorCode.NOT_LEADER_OR_FOLLOWER, "moved", 0, None, (2, 9), b"", []),
        (1, 0, None, ErrorCode.INVALID_RECORD_STATE, "late", (-1, -1), b"", []),
    ]
    assert row_of(response) == (250, 0, None, 30_000, [(TOPIC, partitions)], [(2, "h", 1, None)])
    assert error_codes == raw.spec.error_codes(response)


def test_a_response_that_cannot_be_encoded_releases_its_records_and_closes_the_connection():
    _, frame, _ = respond(1, records := Records(), "x" * 40_000)
    assert frame is None
    assert records.is_released
