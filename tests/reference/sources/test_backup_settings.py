"""A backup takes what the settings of another broker mean."""

import pytest

from odradek.copying.settings import settings_of
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.describe_configs import DescribeConfigsResponse
from tests.reference.sources.filled import create, ok, write
from tests.reference.sources.test_copies import seen


def restored_settings(target, place, topic):
    ok(target, "backup", "restore", place)
    with target.client() as client:
        return settings_of(client, topic).own


def test_kafkas_default_for_flush_messages_does_not_turn_the_syncs_off(source, target, tmp_path):
    topic = create(source, "--config", f"flush.messages={2**63 - 1}", "--config", "segment.ms=7777777")
    ok(source, "backup", "create", tmp_path / "backup", "--topic", topic)
    found = restored_settings(target, tmp_path / "backup", topic)
    assert ("flush.messages" in found, found["segment.ms"]) == (False, "7777777")


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_redpandas_spelling_of_tombstones_that_stay(source, target, tmp_path, policy):
    def as_redpanda(call):
        def patched(*arguments, **options):
            response = call(*arguments, **options)
            for result in response.results if isinstance(response, DescribeConfigsResponse) else ():
                for each in result.configs:
                    each.value = "-1" if each.name == "delete.retention.ms" else each.value
            return response

        return patched

    topic = create(source, "--config", f"cleanup.policy={policy}")
    with pytest.MonkeyPatch.context() as patch:
        for method in ("call_any", "call_broker"):
            patch.setattr(ClusterClient, method, as_redpanda(getattr(ClusterClient, method)))
        for _ in range(2):
            write(source, topic, 3)
            assert "afresh" not in ok(source, "backup", "create", tmp_path / "backup", "--topic", topic).err
    assert int(restored_settings(target, tmp_path / "backup", topic)["delete.retention.ms"]) > 50 * 365 * 86_400_000
    assert seen(target, topic) == seen(source, topic)
