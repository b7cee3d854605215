"""The response that the protocol codec encodes for a Produce request."""

from types import SimpleNamespace

from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.produce.responses import respond_with
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData


def test_each_topic_and_partition_is_answered_once():
    topics = [
        TopicProduceData(name=name, partition_data=[PartitionProduceData(index=index) for index in indexes])
        for name, indexes in (("a", [1, 0, 1]), ("b", [0]), ("a", [0]))
    ]
    sent = []
    call = SimpleNamespace(
        request=ProduceRequest(acks=1, topic_data=topics),
        header=SimpleNamespace(api_version=9),
        respond=sent.append,
    )
    failed = {TopicPartition("b", 0): PartitionAppendResult(ErrorCode.INVALID_RECORD)}
    results = {TopicPartition("a", n): PartitionAppendResult(ErrorCode.NONE, 7 + n) for n in (0, 1)}
    respond_with(call, failed | results)
    [response] = sent
    assert [
        (topic.name, [(each.index, each.error_code, each.base_offset) for each in topic.partition_responses])
        for topic in response.responses
    ] == [("a", [(1, 0, 8), (0, 0, 7)]), ("b", [(0, ErrorCode.INVALID_RECORD, -1)])]
