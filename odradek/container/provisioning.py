"""What a container writes to ZooKeeper: the cluster id, SCRAM credentials and topics. It needs no client login."""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import partial

from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.sasl import scram_changes
from odradek.client.admin.users import new_password
from odradek.container.configuration.topics import VARIABLE
from odradek.container.plan import Plan, Topic
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.configs import ConfigEdit
from odradek.controller.zk.znodes.machines import machine_by_broker, read_machines
from odradek.controller.zk.znodes.payloads import encode_cluster_id
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.sasl.scram_credential import MECHANISMS

_ITERATIONS = 8192


def say(line: str) -> None:
    print(f"odradek: {line}", file=sys.stderr, flush=True)


def prepare_zookeeper(plan: Plan, zk: ZkClient) -> None:
    """Users are written at every start, as Bitnami's image does in ZooKeeper mode. In KRaft mode it writes them only
    once, so on the embedded ZooKeeper a changed password or a deleted user stays that way."""
    stored_id = zk.cluster_id()
    if stored_id is None or not plan.embedded:
        credentials = [
            new_password(user, mechanism, password, _ITERATIONS)
            for user, password in plan.scram_users.items()
            for mechanism in MECHANISMS
        ]
        # There is no controller yet, which may itself need the credentials to reach the brokers.
        edit = ConfigEdit(zk, partial(zk.change_config, needs_controller=False))
        for user, error, text in scram_changes.alter(edit, edit, [], credentials):
            if error is not ErrorCode.NONE:
                raise ApiError(error, f"the SCRAM user {user!r} cannot be created: {text}")
    elif plan.scram_users:
        say(
            "SCRAM users were created at the first start and do not follow KAFKA_CLIENT_USERS or "
            "KAFKA_CLIENT_PASSWORDS; change or delete them with `odradek users`"
        )
    if plan.cluster_id is not None and stored_id is None:
        # The containers of a new cluster start together.
        zk.create_recursive(paths.CLUSTER_ID, encode_cluster_id(plan.cluster_id), fail_if_exists=False)
    elif plan.cluster_id not in (None, stored_id):
        say(f"the configured cluster id has no effect: the volume belongs to cluster {stored_id}")


def most_replicas(context: BrokerContext) -> int:
    """The highest replication factor that a new topic can have now."""
    may_share = context.config.get_bool("odradek.replicas.share.machines")
    machine_of = {} if may_share else machine_by_broker(read_machines(context.zk))
    return len({machine_of.get(broker, broker) for broker in context.metadata_cache.snapshot.brokers})


class TopicCreator:
    """Creates each missing topic as soon as there are enough brokers for its replicas."""

    def __init__(self, topics: list[Topic], context: BrokerContext) -> None:
        self._context = context
        self._waiting = list(topics)
        self._created: list[str] = []
        self._announced: set[str] = set()

    def step(self) -> str | None:
        """Returns a problem for the health check while a created topic is not yet in the metadata.

        A topic that waits for other brokers is no problem: their containers may be waiting for this one's health.
        """
        with suppress(SessionExpiredError):  # the next step has a new session, unless the broker is stopping
            self._waiting = [topic for topic in self._waiting if not self._is_done(topic)]
        self._created = [name for name in self._created if not self._context.metadata_cache.contains_topic(name)]
        return f"topic {self._created[0]} is being created" if self._created else None

    def _is_done(self, topic: Topic) -> bool:
        context = self._context
        if context.zk.topic_exists(topic.name):
            return True
        if most_replicas(context) < topic.replicas:
            if topic.name not in self._announced:
                self._announced.add(topic.name)
                unit = "brokers" if context.machine is None else "machines"
                say(f"{VARIABLE}: topic {topic.name} will be created when {topic.replicas} {unit} are running")
            return False
        racks = {number: broker.rack for number, broker in context.metadata_cache.snapshot.brokers.items()}
        try:
            assignment = context.zk_admin.place(racks, topic.partitions, topic.replicas)
            context.zk_admin.create_topic(topic.name, assignment, topic.config)
        except ApiError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                say(f"{VARIABLE}: topic {topic.name} cannot be created: {error}")
        else:
            self._created.append(topic.name)
            say(f"created topic {topic.name}")
        return True
