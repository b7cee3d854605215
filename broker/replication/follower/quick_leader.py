"""The leader as a broker's fetchers see it: an ordinary round needs no message objects."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from odradek.broker.replication.follower import wire
from odradek.broker.replication.follower.leader_endpoint import RemoteLeader
from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, decode_response
from odradek.network.protocol.messages.fetch import FetchResponse, PartitionData


class QuickLeader(RemoteLeader):
    def fetch(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition]
    ) -> dict[TopicPartition, PartitionData]:
        """An ordinary response has an `Answer` in place of each `PartitionData`."""
        session = self._session
        to_send, forgotten, version = session.advance(wanted, changed, self._fetch_version)
        if forgotten or version < wire.FIRST_VERSION:
            return self._fetch_message(session.message(to_send, forgotten), version)
        try:
            replica, connection = (self._broker_id, self._broker_epoch()), self._connected()
            body = wire.encode_request(self._limits(), (session.id, session.epoch), replica, to_send)
            correlation_id, frame = connection.fetch(body, version)
            if (parsed := wire.parse_response(frame, correlation_id, session.names)) is not None:
                return parsed[1] if session.follow(*parsed, False) else {}
            try:
                response = decode_response(RequestHeader(ApiKey.FETCH, version, correlation_id), frame)
            except ProtocolError:
                connection.close()
                raise
        except BaseException:
            session.on_failure()
            raise
        assert isinstance(response, FetchResponse)
        return self._answers_of(response, version)
