"""What a transaction reports when its time runs out."""

from unittest import mock

import pytest

from odradek.client import transaction
from odradek.client.transaction import Transaction, TransactionError
from odradek.network.client.cluster_client import ClusterUnavailable
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.end_txn import EndTxnResponse
from odradek.timer.clock import ManualClock


@pytest.mark.parametrize("response_ms", [3, 70, 400])
def test_a_lasting_refusal_is_not_reported_as_silence(monkeypatch, response_ms):
    clock = ManualClock()

    def call_coordinator(key, kind, request, timeout_ms, max_version):
        clock.advance(min(timeout_ms, response_ms))
        if timeout_ms < response_ms:
            raise ClusterUnavailable("no response")
        return EndTxnResponse(error_code=ErrorCode.CONCURRENT_TRANSACTIONS)

    monkeypatch.setattr(transaction, "pause", ManualClock.advance)
    with pytest.raises(TransactionError, match="CONCURRENT_TRANSACTIONS"):
        Transaction(mock.Mock(call_coordinator=call_coordinator), clock, "id", 15_000).end(committed=True)


def test_a_silent_coordinator_takes_no_longer_than_a_short_limit():
    client = mock.Mock(**{"call_coordinator.side_effect": ClusterUnavailable("no response")})
    with pytest.raises(ClusterUnavailable):
        Transaction(client, ManualClock(), "id", 200).end(committed=True)
    *_, timeout_ms = client.call_coordinator.call_args.args
    assert timeout_ms == 200
