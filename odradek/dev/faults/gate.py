"""Applies fault rules to the requests of a broker, between its socket server and its dispatcher.

While a rule waits for an API, that API's requests leave the event loop for the handler pool. One that is hit is served
as a copy, without its failing parts unless the fault is `applied`, and the copy's response comes back here. Later
rules may hit the copy's other parts. Chaos gets the requests that no rule hits. A rule with an event is
about responses, and is applied in `odradek.dev.faults.streams`.
"""

from __future__ import annotations

import copy
import logging
import re
from collections.abc import Callable, Sequence
from copy import deepcopy
from functools import partial
from pathlib import Path
from typing import Any, Final

from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.overtaking import note_refused_request
from odradek.broker.requests.registry import HANDLERS, Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.broker.security.broker_clients import BROKER_CLIENT_IDS
from odradek.client.errors import CommandError
from odradek.dev.discovery.channel import ask_supervisor
from odradek.dev.faults import chaos_gate
from odradek.dev.faults.parts import OF_PARTITIONS, Selection
from odradek.dev.faults.relay import Later, Relay, Serve, copy_of
from odradek.dev.faults.rules import CHAOS, STREAMS, UNUSED, Rule, RuleFile
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResult
from odradek.network.protocol.messages.fetch import FetchResponse
from odradek.network.protocol.messages.metadata import MetadataRequestTopic
from odradek.network.protocol.replica_tags import is_tagged
from odradek.network.server.requests.inline import GroupHandler, InlineRule, Predicate
from odradek.network.server.requests.request import Request

logger = logging.getLogger("dev.faults.gate")
_OWN_CLIENTS: Final = re.compile(f"odradek-(dev|cluster|console|registry|registry-login)|{BROKER_CLIENT_IDS.pattern}")
"""The client ids of brokers, the fixtures, the console and the schema registry."""
_OF_CALLS: Final = ("odradek-dev", "odradek-cluster")
"""A test's calls, such as `create_topic` and `consume`, send these client ids."""
_TO_THE_CONTROLLER: Final = (ApiKey.API_VERSIONS, ApiKey.CREATE_TOPICS)
"""The client APIs that a broker sends with its bare id as the client id."""
_OF_THE_REQUEST: Final = {
    ApiKey.FETCH: ("FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH", "FETCH_SESSION_TOPIC_ID_ERROR"),
    ApiKey.METADATA: ("REBOOTSTRAP_REQUIRED",),
}
"""In these APIs, all other errors belong to partitions or topics, although the response has a code of its own."""
_WITH_SESSIONS: Final = (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
_NO_SESSION: Final = -1
_OPTIONAL_CREATION: Final = 4
"""The first version of Metadata that can ask for topics without creating them."""
_TIMEOUT_S: Final = 10
_REMOVAL: Final = ("remove_member", ("group_id", "member_id"))
_FENCING: Final = ("fence", ("transactional_id",))
_EVENTS: Final = {
    "UNKNOWN_MEMBER_ID": _REMOVAL,
    "ILLEGAL_GENERATION": _REMOVAL,
    "FENCED_MEMBER_EPOCH": _REMOVAL,
    "FENCED_INSTANCE_ID": _REMOVAL,
    "REBALANCE_IN_PROGRESS": ("rebalance", ("group_id",)),
    "PRODUCER_FENCED": _FENCING,
    "INVALID_PRODUCER_EPOCH": _FENCING,
}
"""By error: the supervisor's event, and the fields of the request that are its arguments."""


class Gate:
    """Applies the faults to requests. The socket server calls its `handle` and `inline` instead of the dispatcher's."""

    def __init__(
        self, rules: RuleFile, chaos: chaos_gate.ChaosGate, broker: BrokerContext, serve: Serve, later: Later
    ) -> None:
        self._chaos = chaos
        self._rules = rules
        self._armed = rules.armed()
        self._broker = broker
        self._serve = serve
        self._later = later
        self._held: dict[Callable[[], None], int] = {}
        """The work that waits for a delay, with the id of its rule. Lock-free: whoever pops it runs it."""

    def release(self, rule_id: int) -> bool:
        """End the delays that the rule has begun. Returns whether there were any."""
        held = [work for work, each in self._held.copy().items() if each == rule_id]
        for work in held:
            self._let_go(work)
        return bool(held)

    def _after_delay(self, rule: Rule, work: Callable[[], None]) -> None:
        if rule.delay:
            self._held[work] = rule.id
            self._later(partial(self._let_go, work), round(rule.delay * 1000))
        else:
            work()

    def _let_go(self, work: Callable[[], None]) -> None:
        if self._held.pop(work, None) is not None:
            work()

    def _after_event(self, rule: Rule, message: Any, work: Callable[[], None]) -> None:
        """Bring about what the rule's error implies."""
        if (event := _implied_event(self._rules.directory, rule.error, message)) is None:
            work()
            return

        def both() -> None:
            event()
            work()

        self._later(both, 0)

    def _is_armed(self, key: int) -> bool:
        return bool(self._armed[key]) or self._has_chaos(key)

    def _has_chaos(self, key: int) -> bool:
        return bool(self._armed[CHAOS] or self._armed[STREAMS]) and key in chaos_gate.APIS

    def inline(self, rule: InlineRule) -> InlineRule:
        """Wrap the rule for handling requests inline, so that it excludes the APIs that a fault waits for."""
        is_armed = self._is_armed

        def allows(key: int, predicate: Predicate | None, request: Request) -> bool:
            return not is_armed(key) and (predicate is None or predicate(request))

        def handle(key: int, handler: GroupHandler, requests: list[Request]) -> Sequence[Request]:
            return requests if is_armed(key) else handler(requests)

        return InlineRule(
            {key: partial(allows, key, each) for key, each in rule.apis.items()},
            {key: partial(handle, key, each) for key, each in rule.groups.items()},
        )

    def handle(self, request: Request) -> None:
        if self._armed[UNUSED] and (request.header.client_id in _OF_CALLS or self._is_of_a_client(request)):
            self._rules.note_use()
        if not (self._is_armed(request.header.api_key) and self._is_of_a_client(request) and self._intercepts(request)):
            self._serve(request)

    def _is_of_a_client(self, request: Request) -> bool:
        """Whether a request is from a user's client. It is False also for what the dispatcher refuses."""
        header = request.header
        lowest, highest = self._broker.served_versions.get(header.api_key, (0, -1))
        if _OWN_CLIENTS.fullmatch(header.client_id or "") or not lowest <= header.api_version <= highest:
            return False
        if header.api_key in _TO_THE_CONTROLLER and header.client_id in map(
            str, self._broker.metadata_cache.snapshot.brokers
        ):
            return False
        try:
            message = request.message  # a broker tags its first request, which may precede the metadata that lists it
            return message is not None and not (header.api_key == ApiKey.API_VERSIONS and is_tagged(message))
        except ProtocolError:
            return False

    def _intercepts(self, request: Request) -> bool:
        rules = [
            rule
            for rule in self._rules.rules()
            if rule.is_active
            and not rule.event
            and rule.api == request.spec.name
            and rule.client_id in (None, request.header.client_id)
            and rule.broker in (None, self._broker.broker_id)
        ]
        header = request.header
        has_chaos = self._has_chaos(header.api_key)
        if not rules and not has_chaos:
            return False
        # The frame's buffer is used again when this thread returns.
        message: Any = request.spec.request.decode_from(bytes(request.body), 0, header.api_version)[0]
        if header.api_key == ApiKey.FETCH and message.session_epoch > 0:
            # An incremental fetch does not name its partitions. This makes the client send a full one.
            request.respond(FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND))
            return True
        if header.api_key == ApiKey.FETCH:
            message.session_epoch = _NO_SESSION
        if self._hits(request, message, rules):
            return True
        serve = self._chaos.serve if has_chaos else self._serve
        if has_chaos and (drawn := self._chaos.draw(request, message)) is not None:
            self._hit(request, message, drawn, self._select(request, message, drawn), serve).begin()
        else:
            serve(copy_of(request, message, Relay(request)) if header.api_key == ApiKey.FETCH else request)
        return True

    def _hit(self, request: Request, message: Any, rule: Rule, selection: Selection, serve: Serve) -> _Hit:
        waits = partial(self._after_delay, rule), partial(self._after_event, rule, message)
        return _Hit(request, message, rule, selection, self._broker, serve, *waits)

    def _hits(self, request: Request, message: Any, rules: list[Rule]) -> bool:
        """Apply the first of the rules that selects the request."""
        named = self._with_all_topics(request, message)
        for index, rule in enumerate(rules):
            selection = self._select(request, named, rule)
            serve = partial(self._serve_under, rules[index + 1 :], selection.rest)
            hit = self._hit(request, message, rule, selection, serve)
            if hit.is_possible() and self._rules.hit(rule.id):
                logger.info("fault %d (%s) hits %r", rule.id, rule, request)
                hit.begin()
                return True
        return False

    def _serve_under(self, rules: list[Rule], rest: Any, request: Request) -> None:
        """Serve the copy of a request that has been hit, under the rules that select only parts of its `rest`."""
        named = self._with_all_topics(request, request.message)
        apart = [
            rule
            for rule in rules
            if (parts := self._select(request, rest, rule).parts) and parts == self._select(request, named, rule).parts
        ]
        if not self._hits(request, request.message, apart):
            (self._chaos.serve if self._has_chaos(request.header.api_key) else self._serve)(request)

    def _select(self, request: Request, message: Any, rule: Rule) -> Selection:
        name_of = self._broker.metadata_cache.topic_name
        return Selection(request.spec, request.header.api_version, message, rule.wanted, name_of)

    def _with_all_topics(self, request: Request, message: Any) -> Any:
        """A Metadata request for all topics becomes one that names those which the client may see."""
        version = request.header.api_version
        if request.header.api_key != ApiKey.METADATA or message.topics or (version and message.topics is not None):
            return message
        call, message = Call(request, message, self._broker), copy.copy(message)
        message.topics = [
            MetadataRequestTopic(name=name)
            for name in self._broker.metadata_cache.snapshot.topics
            if may(call, Operation.DESCRIBE, ResourceType.TOPIC, name, explicit=False)
        ]
        message.allow_auto_topic_creation = version < _OPTIONAL_CREATION  # a topic may be deleted during a delay
        return message


class _Hit(Relay):
    """One request under one rule."""

    def __init__(
        self,
        request: Request,
        message: Any,
        rule: Rule,
        selection: Selection,
        broker: BrokerContext,
        serve: Callable[[Request], None],
        after_delay: Callable[[Callable[[], None]], None],
        after_event: Callable[[Callable[[], None]], None],
    ) -> None:
        super().__init__(request)
        self._after_event = after_event
        self._message, self._rule, self._selection = message, rule, selection
        self._broker, self._serve, self._after_delay = broker, serve, after_delay
        self._key = request.header.api_key
        self._code = ErrorCode[rule.error or "NONE"]
        self._is_unanswered = self._key == ApiKey.PRODUCE and message.acks == 0
        self._failure = self._whole_failure() if selection.is_hit and selection.is_whole and self._code else None

    def _whole_failure(self) -> Any | None:
        """The broker's own response to a request that fails as a whole, if that is the place for the error."""
        request, code = self.request, self._code
        if (
            self._key in _OF_THE_REQUEST
            and self._selection.parts
            and code.name not in _OF_THE_REQUEST[ApiKey(self._key)]
        ):
            return None
        if code in OF_PARTITIONS and self._selection.parts and self._key != ApiKey.SHARE_FETCH:  # it would be applied
            return None
        response = HANDLERS[self._key].error_form(Call(request, self._message, self._broker), code, code.message)
        if response is None:
            return None
        version = request.header.api_version
        if any(each.name == "error_code" and version in each.versions for each in response.FIELDS):
            response.error_code = code
            return response
        if self._key == ApiKey.DESCRIBE_LOG_DIRS:
            directories = self._broker.config.log_dirs
            response.results = [DescribeLogDirsResult(error_code=code, log_dir=str(each)) for each in directories]
            return response
        return response if code in request.spec.error_codes(response) else None

    def is_possible(self) -> bool:
        """Whether the rule selects the request, and the response has a place for the rule's error."""
        return self._selection.is_hit and bool(not self._code or self._failure is not None or self._selection.parts)

    def begin(self) -> None:
        if self._rule.applied:
            self._serve(copy_of(self.request, self._message, self))
        else:
            self._after_delay(self._refuse)

    def _refuse(self) -> None:
        selection, rest = self._selection, self._selection.rest
        if self._code and self._key == ApiKey.PRODUCE:  # the batches that are served after all clear their notes
            note_refused_request(self.request.connection, self._message)
        if self._rule.disconnect or self._failure is not None:
            self._finish(None)
        elif not self._code or self._key == ApiKey.SHARE_FETCH:  # its session must learn of every partition
            self._serve(copy_of(self.request, self._message, self))
        elif selection.leaves_nothing and self._key not in (ApiKey.METADATA, *_WITH_SESSIONS):
            self._finish(self.request.spec.response())
        else:
            if self._key == ApiKey.FETCH:
                rest.max_wait_ms = 0  # an error ends the wait
            self._serve(copy_of(self.request, rest, self))

    def on_response(self, response: Any | None) -> None:
        if self._rule.applied:
            self._after_delay(partial(self._finish, response))
        else:
            self._finish(response)

    def _finish(self, response: Any | None) -> None:
        if self._rule.disconnect or (self._code and self._is_unanswered):
            self.request.close_connection()
            return
        if self._failure is not None:
            response = self._failure
        elif self._code:
            if self._key == ApiKey.METADATA and response is not None and self._selection.leaves_nothing:
                response.topics = []  # in version 0, a request without topics is one for all
            elif self._key == ApiKey.METADATA and response is not None:
                response.topics = deepcopy(list(response.topics))  # other responses share them
            self._selection.fail_in(response, self._code, self._broker.metadata_cache.topic_id)
        self._after_event(partial(self.request.respond, response))


def _implied_event(directory: Path, error: str | None, message: Any) -> Callable[[], None] | None:
    """What must happen before the sender of `message` gets the error. It blocks, and needs free request handlers.

    Without the event, the client would act on a falsehood. One that is told UNKNOWN_MEMBER_ID, for example, joins under
    a new id, and the group would wait a whole session for the old one.
    """
    if error not in _EVENTS:
        return None
    event, fields = _EVENTS[error]
    arguments = [getattr(message, name, None) or getattr(message, f"v3_and_below_{name}", None) for name in fields]

    def cause() -> None:
        try:
            ask_supervisor(directory, event, timeout_s=_TIMEOUT_S, arguments=arguments)
        except CommandError as failure:
            logger.info("%s is sent without its event: %s", error, failure)

    return cause if all(arguments) else None
