"""A broker that stops while it still leads."""

import pytest

from tests.simulation.real.test_holds import AT_ONCE_MS, first_batch, site  # noqa: F401


@pytest.mark.parametrize("site", [{"controlled.shutdown.enable": "false"}], indirect=True)
def test_a_waiting_write_is_replicated_and_acknowledged_first(site):  # noqa: F811
    site.create_topic()
    site.produce(2)
    site.cluster.cut("broker-2", "broker-1")
    waiting = site.send(1, first_batch(), 9)
    site.cluster.brokers[1].stop()
    site.cluster.runtime.run_for(AT_ONCE_MS)
    assert waiting.codes is None
    site.cluster.heal()
    assert site.answer(waiting).codes == set()
