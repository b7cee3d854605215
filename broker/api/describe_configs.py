"""DescribeConfigs (key 32, versions 0-4): configs of topics, groups, client metrics, this broker, its loggers.

A broker resource with an empty name is the cluster-wide dynamic default; another broker's id is refused. A request
without resources can ask for `TopicOrigins`.

Versions: 1 where a value comes from, and its synonyms, in place of whether it is a default (KIP-226); 2 a throttled
client waits by itself (KIP-219); 3 types and documentation (KIP-569); 4 flexible.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.broker.admin.configs import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    LOGGER_RESOURCE,
    TOPIC_RESOURCE,
)
from odradek.broker.config.dynamic.view import (
    ConfigEntry,
    Source,
    all_client_metrics_entries,
    client_metrics_entries,
    logger_entries,
)
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.config_resources import failure_of, require_group_configs
from odradek.broker.requests.checks.origins import describe_origins
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.controller.topic_names import check_topic_name
from odradek.controller.zk.read_ahead import in_portions
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    DescribeConfigsSynonym,
)
from odradek.network.protocol.origin_tags import TopicOrigins
from odradek.network.protocol.replica_tags import carried, tags_of

_KNOWN_TYPES = (TOPIC_RESOURCE, BROKER_RESOURCE, LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE)


def _error_form(call: Call[DescribeConfigsRequest], code: ErrorCode, message: str | None) -> DescribeConfigsResponse:
    text = message or code.message
    return DescribeConfigsResponse(results=[_answer(resource, code, text) for resource in call.request.resources])


def _answer(resource: DescribeConfigsResource, code: ErrorCode, message: str | None = None) -> DescribeConfigsResult:
    return DescribeConfigsResult(
        error_code=code,
        error_message=message or "",
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


@api(ApiKey.DESCRIBE_CONFIGS, versions=(0, 4), audit=None, error_form=_error_form)
def handle(call: Call[DescribeConfigsRequest]) -> DescribeConfigsResponse:
    if not call.request.resources and (asked := carried(call.request, TopicOrigins)) is not None:
        return DescribeConfigsResponse(unknown_tags=tags_of(describe_origins(call, asked)))
    types = {resource.resource_type for resource in call.request.resources}
    if not types.issubset(_KNOWN_TYPES):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    if GROUP_RESOURCE in types:
        require_group_configs(call)
    results: list[DescribeConfigsResult] = []
    for portion in in_portions(call.request.resources):
        topics = _Topics(call, [each.resource_name for each in portion if each.resource_type == TOPIC_RESOURCE])
        results += (_describe(call, each, topics) for each in portion)
    return DescribeConfigsResponse(results=results)


class _Topics:
    """Describes the topics of one portion of a request, which share their reads and the entries that they inherit."""

    def __init__(self, call: Call[DescribeConfigsRequest], names: list[str]) -> None:
        self._call, broker = call, call.broker
        known = list(filter(broker.metadata_cache.contains_topic, names))
        self._admin = broker.config_admin.for_topics(known, will_write=False)
        self._in_effect = broker.topic_admin.defaults.of_topics(known)
        self._known = set(known)
        self._inherited = broker.config_view.topic_entries({}) if known else []
        self._shared = {id(each): _result(call, each) for each in self._inherited}

    def entries(self, name: str) -> list[ConfigEntry]:
        """Authorize a topic, and return its config entries."""
        require(self._call, Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC, name)
        check_topic_name(name)
        if name not in self._known:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        entries = self._call.broker.config_view.with_overrides(
            self._inherited, self._admin.stored(TOPIC_RESOURCE, name)
        )
        return [self._in_effect(name, each) for each in entries]

    def result(self, entry: ConfigEntry) -> DescribeConfigsResourceResult:
        return self._shared.get(id(entry)) or _result(self._call, entry)


def _describe(
    call: Call[DescribeConfigsRequest], resource: DescribeConfigsResource, topics: _Topics
) -> DescribeConfigsResult:
    is_topic = resource.resource_type == TOPIC_RESOURCE
    try:
        entries = topics.entries(resource.resource_name) if is_topic else _entries(call, resource)
    except Exception as error:
        return _answer(resource, *failure_of(error, resource))
    answer, wanted = _answer(resource, ErrorCode.NONE), set(resource.configuration_keys or ())
    answer.configs = [topics.result(entry) for entry in entries if not wanted or entry.name in wanted]
    return answer


def _entries(call: Call[DescribeConfigsRequest], resource: DescribeConfigsResource) -> Iterable[ConfigEntry]:
    """Authorize a resource that is no topic, and return its config entries."""
    broker, name = call.broker, resource.resource_name
    if resource.resource_type == GROUP_RESOURCE:
        require(call, Operation.DESCRIBE_CONFIGS, ResourceType.GROUP, name)
        if name == "":
            raise ApiError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
        stored = broker.config_admin.stored(GROUP_RESOURCE, name)
        broker.apply_group_configs(name)  # a client that sees a value may rely on it, as with Kafka
        return broker.config_view.group_entries(stored)
    require(call, Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME)
    if resource.resource_type == BROKER_RESOURCE:
        if name == "":
            return broker.config_view.default_broker_entries(broker.config_admin.stored(BROKER_RESOURCE, ""))
        expected = f"expected {broker.broker_id} or empty string"
        broker.config_admin.check_own_broker(name, "Broker", f"Unexpected broker id, {expected}, but received")
        return list(map(broker.topic_admin.defaults.of_broker, broker.config_view.broker_entries()))
    if resource.resource_type == LOGGER_RESOURCE:
        if name == "":
            raise ApiError(ErrorCode.INVALID_REQUEST, "Broker id must not be empty")
        unexpected = f"Unexpected broker id, expected {broker.broker_id} but received"
        broker.config_admin.check_own_broker(name, "Broker", unexpected)
        return logger_entries()
    if name == "":
        raise ApiError(ErrorCode.INVALID_REQUEST, "Client metrics subscription name must not be empty")
    if broker.config_admin.serves_client_metrics:
        entries_of = all_client_metrics_entries if broker.features.has_kafka4 else client_metrics_entries
        return entries_of(broker.config_admin.stored(CLIENT_METRICS_RESOURCE, name))
    raise ApiError(ErrorCode.INVALID_REQUEST, "Config type client-metrics is only supported on KRaft clusters")


def _result(call: Call[DescribeConfigsRequest], entry: ConfigEntry) -> DescribeConfigsResourceResult:
    """A config entry as the response has it.

    The encoder leaves out the source, synonyms, type and documentation in versions that lack them.
    """
    synonyms = entry.synonyms if call.request.include_synonyms else ()
    result = DescribeConfigsResourceResult(
        name=entry.name,
        value=entry.value,
        read_only=entry.read_only,
        is_default=call.version == 0 and entry.source is Source.DEFAULT,
        config_source=entry.source,
        is_sensitive=entry.sensitive,
        synonyms=[DescribeConfigsSynonym(name=each.name, value=each.value, source=each.source) for each in synonyms],
        config_type=entry.type,
    )
    if entry.source is not Source.LOGGER:
        result.documentation = entry.documentation if call.request.include_documentation else None
    return result
