"""What is said behind an error of the protocol or of a connection."""

from __future__ import annotations

import ssl

import pytest

from odradek.broker.replication.leader_appender import DiskFullError
from odradek.client.cures import describe, unreachable
from odradek.network.protocol.errors import ErrorCode
from odradek.network.socket_wrappers import ConnectionFailed


@pytest.mark.parametrize(
    ("alert", "cure"),
    [
        ("[SSL: TLSV13_ALERT_CERTIFICATE_REQUIRED] tlsv13 alert certificate required", "ssl.keystore.location"),
        ("[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: Hostname mismatch", "ssl.truststore.location"),
    ],
)
def test_certificates(alert: str, cure: str) -> None:
    error = ConnectionFailed(f"127.0.0.1:9092: {alert}")
    error.__cause__ = ssl.SSLError(alert)
    assert cure in unreachable("127.0.0.1:9092", error)


def test_names_of_topics() -> None:
    collides = describe(ErrorCode.INVALID_TOPIC_EXCEPTION, "Topic 'a_b' collides with existing topics: a.b")
    assert collides.endswith("'.' and '_' count as the same: choose another name")
    in_case = "Topic 'A' collides with existing topic 'a': the file system ignores letter case."
    assert describe(ErrorCode.INVALID_TOPIC_EXCEPTION, in_case).endswith("EXCEPTION); choose another name")
    too_many = describe(ErrorCode.INVALID_PARTITIONS, "The assignment of 150000 partitions is too large.")
    assert too_many.endswith("too large. (INVALID_PARTITIONS)")
    assert describe(ErrorCode.INVALID_TOPIC_EXCEPTION, None).endswith("use only letters, digits, '.', '_' and '-'")


def test_a_topic_that_a_command_names() -> None:
    text = describe(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "nope")
    assert text.startswith("there is no topic or partition nope (UNKNOWN_TOPIC_OR_PARTITION); ")


def test_an_address_is_named_once():
    assert unreachable("a:1", OSError("a:1: closed by the peer")).count("a:1") == 1


def test_a_full_disk_is_not_blamed_on_offline_brokers():
    full = describe(ErrorCode.NOT_ENOUGH_REPLICAS, DiskFullError(1, "/data").message)
    assert "make room" in full
    assert "min.insync.replicas" not in full
    assert "start the offline brokers" in describe(ErrorCode.NOT_ENOUGH_REPLICAS, None)
