"""The response to a Produce request that repeats itself."""

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.support.wire import batch
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic


def test_each_topic_and_partition_is_answered_once_and_its_last_batch_counts(tmp_path):
    one, two, three = (batch([b"v"] * count) for count in (1, 2, 3))
    topics = [
        TopicProduceData(name=name, partition_data=[PartitionProduceData(index=n, records=each) for n, each in sent])
        for name, sent in (("a", [(1, one), (0, one), (1, two)]), ("b", [(0, None)]), ("a", [(0, three)]))
    ]
    with driven_broker(tmp_path) as broker:
        create_topic(broker, "a", 2)
        create_topic(broker, "b")
        response = broker.call(ProduceRequest(acks=1, topic_data=topics), 9)
        assert [broker.partition("a", number).log.log_end_offset for number in (0, 1)] == [3, 2]
    assert [
        (topic.name, [(each.index, each.error_code, each.base_offset) for each in topic.partition_responses])
        for topic in response.responses
    ] == [("a", [(1, 0, 0), (0, 0, 0)]), ("b", [(0, ErrorCode.INVALID_RECORD, -1)])]
