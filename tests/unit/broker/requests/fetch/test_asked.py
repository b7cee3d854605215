"""Requests of a turn that differ only in their sessions are parsed once."""

import pytest

from odradek.broker.requests.fetch.parsing import parse, parse_once
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from tests.support.versions import versions_of
from tests.unit.broker.requests.fetch.serving import Link, request_of


def request(version, offset=0, **fields):
    topics = [FetchTopic(topic="t", partitions=[FetchPartition(fetch_offset=offset)])]
    return request_of(Link(), FetchRequest(topics=topics, **fields), version)


@pytest.mark.parametrize("version", versions_of(FetchRequest))
def test_only_the_session_may_differ(version):
    seen, second = {}, request(version, session_id=0x01020304, session_epoch=0x05060708)
    asked, _, _ = parse_once(seen, request(version), 10)
    assert not asked.is_shared
    assert parse_once(seen, second, 10) == (asked, *parse(second, 10)[1:])
    assert asked.is_shared
    others = [request(version, offset=1), request(version, min_bytes=1)]
    others += [request(version, isolation_level=1)] * (version >= 4)
    assert asked not in [parse_once(seen, each, 10)[0] for each in others]
