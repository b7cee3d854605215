"""Loses responses on their way to Odradek's own client, in this process."""

import copy

from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
)
from odradek.network.socket_wrappers import ConnectionFailed


def lose_responses(monkeypatch, kind, is_lost):
    """Cut the connection in place of each response of this class for which `is_lost(its number, from 1)`.

    Returns the list of all such responses, lost or not.
    """
    receive, responses = Connection.receive_response, []

    def receive_or_cut(connection, *arguments):
        response = receive(connection, *arguments)
        if isinstance(response, kind):
            responses.append(response)
            if is_lost(len(responses)):
                connection.close()
                raise ConnectionFailed("lost")
        return response

    monkeypatch.setattr(Connection, "receive_response", receive_or_cut)
    return responses


def forget_batch(monkeypatch, number, error=0):
    """The Produce request of this number, from 1, is not stored. Without an error, an unclean election does this."""
    send, receive, requests = Connection.send_request, Connection.receive_response, []

    def send_or_withhold(connection, message, version, **options):
        if isinstance(message, ProduceRequest):
            requests.append(message)
            if len(requests) == number:
                empty = PartitionProduceData(index=message.topic_data[0].partition_data[0].index, records=b"")
                message = copy.copy(message)  # the caller may send it again
                first = message.topic_data[0]
                first = TopicProduceData(name=first.name, partition_data=[empty, *first.partition_data[1:]])
                message.topic_data = [first, *message.topic_data[1:]]
        return send(connection, message, version, **options)

    def receive_changed(connection, *arguments):
        response = receive(connection, *arguments)
        if isinstance(response, ProduceResponse) and len(requests) == number:
            response.responses[0].partition_responses[0].error_code = error
        return response

    monkeypatch.setattr(Connection, "send_request", send_or_withhold)
    monkeypatch.setattr(Connection, "receive_response", receive_changed)
