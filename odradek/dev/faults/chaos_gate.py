"""Chaos in one broker: it draws faults for the requests that it sees."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from odradek.broker.requests.produce.overtaking import idempotent_batch
from odradek.dev.faults import kinds
from odradek.dev.faults.chaos import ChaosFile
from odradek.dev.faults.rules import Rule
from odradek.dev.faults.streams import OF_MEMBERS, Streams
from odradek.network.protocol.api import ApiKey
from odradek.network.server.requests.request import Request

_FAMILIES: Final[dict[int, kinds.Family]] = {
    ApiKey.PRODUCE: kinds.WRITES,
    ApiKey.FETCH: kinds.FETCHES,
    ApiKey.JOIN_GROUP: kinds.JOINS,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: kinds.JOINS,
    ApiKey.SHARE_GROUP_HEARTBEAT: kinds.JOINS,
    ApiKey.OFFSET_COMMIT: kinds.COMMITS,
    ApiKey.TXN_OFFSET_COMMIT: kinds.TRANSACTIONAL_COMMITS,
    ApiKey.END_TXN: kinds.TRANSACTIONS,
    ApiKey.SHARE_ACKNOWLEDGE: kinds.ACKNOWLEDGEMENTS,
}
APIS: Final = frozenset({*_FAMILIES, *OF_MEMBERS})


class ChaosGate:
    """Draws the faults of chaos for clients' requests whose API is one of `APIS`. Thread-safe."""

    def __init__(self, file: ChaosFile, streams: Streams) -> None:
        self._file, self._streams = file, streams
        self.serve = streams.serve

    def draw(self, request: Request, message: Any) -> Rule | None:
        """The fault of a request, which counts as fired."""
        family, client_id = _FAMILIES.get(request.header.api_key), request.header.client_id
        if family is None or not (subject := self._subject(request, message)):
            return None
        with self._file.changing() as run:
            if run.spares(client_id) or (drawn := run.unless_spared(run.draw(family, subject))) is None:
                return None
            if (kind := run.unless_spared(_for_sender(drawn, family, message))) is None:
                return None
            run.note(family, kind, subject, request.spec.name, client_id)
        return replace(kind.rule, api=request.spec.name)

    def _subject(self, request: Request, message: Any) -> str | None:
        """Return the topic, group or id for which a request is counted, or None if it is never hit."""
        match request.header.api_key:
            case ApiKey.PRODUCE:
                return next((self._streams.name_of(each.name, each) for each in message.topic_data), None)
            case ApiKey.FETCH:
                return (request.header.client_id or "without id") if message.topics else None
            case ApiKey.END_TXN:
                return str(message.transactional_id)
            case ApiKey.CONSUMER_GROUP_HEARTBEAT | ApiKey.SHARE_GROUP_HEARTBEAT if message.member_epoch:
                return None
            case _:
                return str(message.group_id)


def _for_sender(kind: kinds.Kind, family: kinds.Family, message: Any) -> kinds.Kind | None:
    if family is not kinds.WRITES:
        return kind if getattr(message, "member_id", None) else kinds.for_non_member(kind)
    if sequences := _sequences(message):
        return kinds.for_idempotent_producer(
            kind, is_first_batch=0 in sequences, is_transactional=bool(message.transactional_id)
        )
    return kind if message.acks else kinds.for_unacknowledged_write(kind)


def _sequences(produce: Any) -> list[int]:
    """The first sequence number for each partition; none unless the producer is idempotent."""
    batches = (idempotent_batch(each.records) for topic in produce.topic_data for each in topic.partition_data)
    return [each.base_sequence for each in batches if each is not None]
