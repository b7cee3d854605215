"""What a processor runs itself is short, whatever a client asks for."""

from types import SimpleNamespace

import pytest

from odradek.broker.assembly import inline_apis
from odradek.network.protocol.api import ApiKey


class Undecoded:
    """A request that may not be looked into."""

    def __init__(self, api_key, size):
        self.header = SimpleNamespace(api_key=api_key, api_version=9)
        self.size = size

    @property
    def message(self):
        raise AssertionError("decoded on the loop")


def rule():
    return inline_apis.inline_rule(SimpleNamespace())


@pytest.mark.parametrize("key", rule().apis, ids=lambda key: ApiKey(key).name)
def test_a_large_request_is_not_even_decoded(key):
    assert not rule().apis[key](Undecoded(key, inline_apis.MAX_BYTES + 1))


def test_a_request_that_its_group_handler_declines_goes_to_the_pool():
    assert set(rule().groups) == {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT}
    assert not set(rule().groups) & set(rule().apis)


@pytest.mark.parametrize("key", [ApiKey.ADD_PARTITIONS_TO_TXN, ApiKey.END_TXN, ApiKey.WRITE_TXN_MARKERS])
def test_a_small_request_of_a_transaction_runs_on_the_loop(key):
    assert rule().allows(Undecoded(key, 100))
