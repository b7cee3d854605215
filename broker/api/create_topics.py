"""CreateTopics (key 19, versions 0-7): controller only.

-1 partitions or replicas mean the broker's defaults. Answered when every partition has a leader in this broker's
metadata; REQUEST_TIMED_OUT means that the creation goes on. The deletion of an earlier topic of the name is awaited.
A name that is there twice is refused, each of its entries with an answer of its own.

Versions: 1 checks without creating, and error messages; 2 throttle time; 3 a throttled client waits by itself
(KIP-219); 4 clients may send -1 for the defaults (KIP-464); 5 flexible, and the resulting configs (KIP-525); 6 a
mutation quota refuses the request (KIP-599); 7 the topic's id.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.broker.admin.topics import free
from odradek.broker.config.dynamic.view import ConfigEntry, Source
from odradek.broker.requests.checks.access import may_create_topic, require_controller
from odradek.broker.requests.checks.audit import change, record_stored
from odradek.broker.requests.checks.config_resources import shown_values
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from odradek.reporting.audit import Change

_METADATA_TOPIC = "__cluster_metadata"


def _error_form(call: Call[CreateTopicsRequest], code: ErrorCode, message: str | None) -> CreateTopicsResponse:
    return CreateTopicsResponse(topics=[_failed(topic.name, code, message or "") for topic in call.request.topics])


def _failed(name: str, code: ErrorCode, message: str | None = None) -> CreatableTopicResult:
    return CreatableTopicResult(name=name, error_code=code, error_message=message, configs=[])


def _audit(call: Call[CreateTopicsRequest], response: CreateTopicsResponse) -> Iterator[Change]:
    for topic, result in zip(call.request.topics, response.topics, strict=True):
        if result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
            yield _line(call, topic, result)


def _line(call: Call[CreateTopicsRequest], topic: CreatableTopic, result: CreatableTopicResult) -> Change:
    partitions = max(result.num_partitions, topic.num_partitions, len(topic.assignments))
    factor = max(result.replication_factor, topic.replication_factor)
    sizes = {name: count for name, count in (("partitions", partitions), ("replicas", factor)) if count > 0}
    configs = shown_values(call, TOPIC_RESOURCE, topic.configs, result.error_code)
    return change("create", "topic", topic.name, result.error_code, **sizes, configs=configs or None)


@api(ApiKey.CREATE_TOPICS, versions=(0, 7), audit=Audit(_audit), error_form=_error_form, needs_brokers=True)
def handle(call: Call[CreateTopicsRequest]) -> None:
    require_controller(call)
    request = call.request
    counts = Counter(topic.name for topic in request.topics)
    failed: dict[str, CreatableTopicResult] = {}
    good: dict[str, CreatableTopic] = {}
    for topic in request.topics:
        name = topic.name
        if name == _METADATA_TOPIC:
            failed[name] = _failed(name, ErrorCode.INVALID_REQUEST, f"Creation of internal topic {name} is prohibited.")
        elif counts[name] > 1:
            failed[name] = _failed(name, ErrorCode.INVALID_REQUEST, "Found multiple entries for this topic.")
        elif not may_create_topic(call, name):
            failed[name] = _failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED, "Authorization failed.")
        else:
            good[name] = topic

    def respond(results: dict[str, CreatableTopicResult]) -> None:
        inherited = call.broker.config_view.topic_entries({})
        for topic in good.values():
            _finish(call, topic, results[topic.name], inherited)
        everything = {**failed, **results}
        for name, result in failed.items():
            if not _may_see_configs(call, name):
                result.topic_config_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        call.respond(CreateTopicsResponse(topics=[everything[topic.name] for topic in request.topics]))

    def on_stored(results: dict[str, CreatableTopicResult]) -> None:
        record_stored(call, (_line(call, good[name], each) for name, each in results.items()))

    charge = partial(call.charge_mutations, strict=call.version >= 6) if call.has_quotas else free
    call.broker.topic_admin.create(
        [*good.values()], request.timeout_ms, request.validate_only, respond, charge, on_stored
    )


def _finish(
    call: Call[CreateTopicsRequest], topic: CreatableTopic, result: CreatableTopicResult, inherited: list[ConfigEntry]
) -> None:
    if result.error_code != ErrorCode.NONE:
        result.num_partitions = result.replication_factor = -1
        result.configs = []
        return
    if not _may_see_configs(call, topic.name):
        result.topic_config_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        result.num_partitions = result.replication_factor = -1
        result.configs = []
        return
    overrides = {entry.name: entry.value for entry in topic.configs if entry.value is not None}
    defaults = {each.name: each.value for each in result.configs or ()}
    result.configs = [
        CreatableTopicConfigs(
            name=entry.name,
            value=defaults.get(entry.name, entry.value) if entry.source is Source.DEFAULT else entry.value,
            read_only=entry.read_only,
            config_source=entry.source,
            is_sensitive=entry.sensitive,
        )
        for entry in call.broker.config_view.with_overrides(inherited, overrides)
    ]


def _may_see_configs(call: Call[CreateTopicsRequest], name: str) -> bool:
    return may(call, Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC, name, explicit=False)
