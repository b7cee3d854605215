"""The table of a transactional id's states."""

import pytest

from odradek.broker.coordinators.transactions.state import (
    VALID_PREVIOUS,
    VALID_PREVIOUS_IN_VERSION_2,
    InvalidTransitionError,
    TransactionMetadata,
)
from tests.support.transaction_coordinator import S


@pytest.mark.parametrize(("version", "table"), [(0, VALID_PREVIOUS), (2, VALID_PREVIOUS_IN_VERSION_2)])
def test_every_transition_outside_the_table_is_refused_and_changes_nothing(version, table) -> None:
    for target, previous in table.items():
        for state in set(S) - previous:
            metadata = TransactionMetadata("tx", 1, 1000, producer_epoch=0, state=state)
            with pytest.raises(InvalidTransitionError):
                metadata._prepare(target, now=5, transaction_version=version)
            assert metadata.pending_state is None
            assert metadata.state is state
