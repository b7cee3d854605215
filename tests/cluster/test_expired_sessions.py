"""A paused `KafkaContainer` keeps its ZooKeeper session, and a request that meets an expired one can be repeated."""

import re
import threading
import time

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.server.broker_server import BrokerServer
from odradek.controller.zk.session import SessionExpiredError
from odradek.dev.ports import free_ports
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import alter_client_quotas as quotas
from odradek.network.protocol.messages import alter_user_scram_credentials as scram
from odradek.network.protocol.messages import incremental_alter_configs as configs
from odradek.network.protocol.messages import offset_commit as commits
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.testing import KafkaContainer
from tests.cluster.test_dynamic_threads_and_limits import connected, created
from tests.support.cluster import HOST
from tests.support.configs import TOPIC
from tests.support.polling import eventually


def test_a_container_survives_a_pause_of_ten_seconds():
    with KafkaContainer() as container:
        admin = AdminClient(container.get_client_config())
        admin.list_topics(timeout=30)
        container.get_wrapped_container().pause()
        time.sleep(10)
        results = admin.create_topics([NewTopic("orders", 1, 1)])
        container.get_wrapped_container().unpause()
        results["orders"].result(60)
        assert "expired" not in container.cluster.logs(0)


def test_a_killed_container_does_not_wait_for_its_long_session():
    with KafkaContainer() as container:
        for _ in range(2):
            container.get_wrapped_container().kill()
            container.get_wrapped_container().restart()
        log = container.cluster.logs(0)
    assert log.count("ended its ZooKeeper session") == 2
    assert all(int(each) <= 6 for each in re.findall(r"waiting (\d+) s before it registers", log))


@pytest.fixture(scope="module")
def server(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("expired")
    settings = {
        "broker.id": "0",
        "zookeeper.connect": f"{zookeeper}/{directory.name}",
        "listeners": f"PLAINTEXT://{HOST}:{free_ports(1)[0]}",
        "log.dirs": str(directory),
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
        "controlled.shutdown.enable": "false",
    }
    server = BrokerServer(KafkaConfig(settings))
    server.startup()
    try:
        eventually(lambda: server.controller.is_active)
        yield server
    finally:
        server.shutdown()


def requests_for(topic):
    """Each request, with its version and the error that it gets."""
    new = CreatableTopic(name="new", num_partitions=1, replication_factor=1)
    more = CreatePartitionsTopic(name=topic, count=2, assignments=None)
    yield CreateTopicsRequest(topics=[new], timeout_ms=1000), 5, ErrorCode.NOT_CONTROLLER
    yield CreatePartitionsRequest(topics=[more], timeout_ms=1000), 2, ErrorCode.NOT_CONTROLLER
    yield DeleteTopicsRequest(topic_names=[topic], timeout_ms=1000), 4, ErrorCode.NOT_CONTROLLER
    missing = MetadataRequest(topics=[MetadataRequestTopic(name="new")], allow_auto_topic_creation=True)
    yield missing, 9, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    change = configs.AlterableConfig(name="retention.ms", value="1")
    resource = configs.AlterConfigsResource(resource_type=TOPIC, resource_name=topic, configs=[change])
    quota = quotas.EntryDataRequest(
        entity=[quotas.EntityData(entity_type="user", entity_name="bob")],
        ops=[quotas.OpData(key="producer_byte_rate", value=1000.0)],
    )
    acl = AclCreation(
        resource_type=2, resource_name=topic, principal="User:bob", host="*", operation=3, permission_type=3
    )
    user = scram.ScramCredentialDeletion(name="bob", mechanism=1)
    offset = commits.OffsetCommitRequestTopic(name=topic, partitions=[commits.OffsetCommitRequestPartition()])
    for request in (
        configs.IncrementalAlterConfigsRequest(resources=[resource]),
        quotas.AlterClientQuotasRequest(entries=[quota]),
        CreateAclsRequest(creations=[acl]),
        scram.AlterUserScramCredentialsRequest(deletions=[user]),
        commits.OffsetCommitRequest(group_id="billing", topics=[offset]),
    ):
        yield request, 0, ErrorCode.REQUEST_TIMED_OUT


def test_a_request_that_meets_an_expired_session_gets_a_retriable_error(server, monkeypatch, caplog):
    def expired_for_requests(real):
        def call(*arguments, **keywords):
            if "handler" in threading.current_thread().name:
                raise SessionExpiredError
            return real(*arguments, **keywords)

        return call

    with connected(server) as client:
        topic = created(client, 1)
        monkeypatch.setattr(server.session, "_current_handle", expired_for_requests(server.session._current_handle))
        found, expected = {}, {}
        for request, version, code in requests_for(topic):
            name = type(request).__name__
            found[name] = set(map(int, re.findall(r"error_code=(-?[1-9]\d*)", repr(client.call(request, version)))))
            expected[name] = {code}
    assert found == expected
    assert [each.getMessage() for each in caplog.records if each.exc_info] == []
