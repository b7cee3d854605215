"""Keeps the highest id of each context in a second topic, so that no id is assigned again if `_schemas` is deleted.

Records carry their schema's id for longer than that topic may live. An unknown id fails; a reused one decodes wrongly.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping

from odradek.client.errors import CommandError
from odradek.client.fetcher import FetchError
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.registry.names import DEFAULT_CONTEXT
from odradek.registry.records import ids_record
from odradek.registry.state import State
from odradek.registry.topic import SchemasTopic, TopicLostError

logger = logging.getLogger("registry.highest_ids")

SUFFIX = "-highest-ids"
_REFUSALS = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.POLICY_VIOLATION)


class HighestIds:
    """Keeps the highest schema ids in a topic of their own.

    Every call blocks, and only one may run at a time. They raise CommandError, ApiError and OSError.
    """

    def __init__(self, schemas: SchemasTopic, settings: ProducerSettings) -> None:
        self._schemas = schemas
        self._topic = SchemasTopic(schemas.client, schemas.partition.topic + SUFFIX)
        self._settings = settings._replace(idempotent=False)
        self._is_usable = False

    def close(self) -> None:
        self._topic.close()

    def merge(self, known: Mapping[str, int]) -> dict[str, int]:
        """Store and return the higher of each context's known and stored id. Creates the topic if it is missing.

        If the cluster refuses a step, the registry goes on without the topic until the next call.
        """
        stored, topic = State(), self._topic
        stored.reserve({DEFAULT_CONTEXT: 0, **known})  # there is always a write, so a refusal shows here
        try:
            position = topic.open(self._schemas.replication_factor)
            end = topic.committed_end(topic.client.failover_timeout_ms)
            while position < end:
                records, position = topic.poll()
                for each in records:
                    stored.apply(*each)
            self._is_usable = True
            with contextlib.closing(Producer(topic.client, topic.client.clock, self._settings)) as producer:
                self.send(producer, stored.highest_ids)
                producer.flush()
        except TopicLostError as error:  # `_schemas` is intact, and the next call creates this topic again
            raise CommandError(str(error)) from error
        except (ApiError, ProduceError, FetchError) as error:
            cause = error if isinstance(error, ApiError) else error.cause
            if not isinstance(cause, ApiError) or cause.code not in _REFUSALS:
                raise
            self._is_usable = False
            logger.warning("cannot use %s, which keeps ids from being assigned twice: %s", topic.partition.topic, error)
        return {context: highest for context, highest in stored.highest_ids.items() if highest}

    def send(self, producer: Producer, ids: Mapping[str, int]) -> None:
        """Queue the ids, by context."""
        if ids and self._is_usable:
            now = self._topic.client.clock.wall_ms()
            producer.send(self._topic.partition, [Batch.of([(now, *ids_record(*each), ()) for each in ids.items()])])
