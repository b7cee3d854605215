"""A blocking client of a whole cluster, for command line tools and jobs.

It finds the right broker for a request (any, a given one, the controller, a partition's leader, a group's coordinator),
in the newest version that both know, and tries again within the time that a call has when a connection breaks or the
broker turns out to be the wrong one. It stops waiting for a silent broker when the others no longer list it.
"""

from __future__ import annotations

import contextlib
import copy
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Protocol

from odradek.network.client.any_broker import AnyBroker
from odradek.network.client.cluster_metadata import BrokerAddress, ClusterMetadata, TopicMetadata
from odradek.network.client.connection import Connection, RequestTimedOut
from odradek.network.client.connection_pool import ConnectionPool, Spares, Versions
from odradek.network.client.long_waits import LongWaits
from odradek.network.client.lookout import Lookout
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.audit_tags import FORWARDED_TAG
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.replica_tags import MARK
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed, SocketWrapper
from odradek.timer.backoff import Backoff

if TYPE_CHECKING:
    from odradek.network.protocol.message import Request
    from odradek.timer.clock import Clock


GROUP_COORDINATOR = 0
TRANSACTION_COORDINATOR = 1

_FORGOTTEN = -2  # in place of the controller's id; -1 means that the cluster has none
_WRONG_CONTROLLER = frozenset({ErrorCode.NOT_CONTROLLER})
_WRONG_LEADER = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.KAFKA_STORAGE_ERROR,
    }
)
_WRONG_COORDINATOR = frozenset(
    {
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    }
)
_DENIED = frozenset({ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED})
_REPEAT = frozenset({ErrorCode.THROTTLING_QUOTA_EXCEEDED})
# A topic that was made a moment ago is not known to every broker yet, and has no leader for a moment.
_NOT_YET = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE})
_FIRST_BOOTSTRAP_ID = -1
# A broker can hang with its socket open, so a call that any broker can answer first waits for only a part of its time.
_ANY_PARTS = 3
# Brokers answer these promptly, and a second copy does no harm, so they are repeated after the request timeout.
# Any other request may still be at work then.
_REPEATABLE = frozenset(
    {
        ApiKey.METADATA,
        ApiKey.FIND_COORDINATOR,
        ApiKey.DESCRIBE_CONFIGS,
        ApiKey.LIST_GROUPS,
        ApiKey.DESCRIBE_GROUPS,
        ApiKey.LIST_OFFSETS,
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
        ApiKey.OFFSET_FETCH,
        ApiKey.OFFSET_COMMIT,
        ApiKey.HEARTBEAT,
        ApiKey.INIT_PRODUCER_ID,
        ApiKey.ADD_PARTITIONS_TO_TXN,
        ApiKey.ADD_OFFSETS_TO_TXN,
        ApiKey.TXN_OFFSET_COMMIT,
        ApiKey.END_TXN,
    }
)
_LEAST_LOOKUP_MS = 3_000
_FAILOVER_TIMEOUTS = 4
_ONE_KEY = 3  # the last version of FindCoordinator that asks for a single key
_FORWARDED_FOR = ContextVar("forwarded for", default="")


@contextlib.contextmanager
def acting_for(addresses: str) -> Iterator[None]:
    """Name these addresses in the requests that this thread sends meanwhile, for the brokers' audit logs."""
    token = _FORWARDED_FOR.set(addresses)
    try:
        yield
    finally:
        _FORWARDED_FOR.reset(token)


class ClusterUnavailable(ConnectionFailed):
    """No broker could be reached, or none that can serve the request, in the time that the call had."""


class _Flag(Protocol):
    def is_set(self) -> bool: ...

    def set(self) -> None: ...


class ClusterClient:
    """A blocking client that sends each request to the right broker of a cluster, and retries.

    Thread-safe; `close` it, or use it as a context manager. Times are milliseconds.

    A call that goes on failing with an error that may pass (a leader election, say) returns the last answer when its
    time is over, so the caller sees the broker's own error; where there was no answer it raises `ClusterUnavailable`.
    """

    def __init__(
        self,
        bootstrap: str | Sequence[str],
        client_id: str,
        clock: Clock,
        *,
        request_timeout_ms: int = 30_000,
        connect_timeout_ms: int = 10_000,
        retry_backoff_ms: int = 100,
        retry_backoff_max_ms: int = 1_000,
        metadata_max_age_ms: int = 300_000,
        topic_patience_ms: int = 1_000,
        wrap: SocketWrapper | None = None,
        receive_buffer_bytes: int = -1,
        api_timeout_ms: int | None = None,
        reached: _Flag | None = None,
        connect_timeout_max_ms: int = 0,
        reconnect_backoff_ms: int = 0,
        reconnect_backoff_max_ms: int = 1_000,
        max_idle_ms: int = 540_000,
        warn: Callable[[str], None] | None = None,
        on_lost_response: Callable[[Request], None] | None = None,
        spares: Spares | None = None,
    ) -> None:
        """Create a client for the cluster at `bootstrap`.

        `bootstrap` is `host:port,host:port` or a list. `topic_patience_ms` is how long a topic that a broker does not
        know is asked for again, as it may have been made a moment ago. Raises ValueError for an address that is none.

        With `api_timeout_ms`, a call has that much time once the cluster has been reached, and a request that is safe
        to repeat is sent again after `request_timeout_ms`. The first response sets `reached`, an event that the clients
        of one job can share.

        An address's connect timeout and reconnect backoff double with each failure, up to their maximums. A connection
        that was idle for `max_idle_ms` (-1: no limit) is replaced, because a firewall may have forgotten it.

        `warn` is told what the client waits for, once a wait has lasted a few seconds.

        Every request is sent again if its connection fails, although the broker may have carried it out.
        `on_lost_response` is told of each such request.

        The client takes connections from `spares` before it opens any, and `close` leaves its idle ones there.
        """
        addresses = parse_bootstrap(bootstrap)
        self.waits = LongWaits(clock, warn, addresses)
        self._api_timeout_ms = api_timeout_ms
        self._reached = reached or threading.Event()
        self._clock = clock
        self._request_timeout_ms = request_timeout_ms
        self._backoff_ms = Backoff(retry_backoff_ms, retry_backoff_max_ms)
        self._max_age_ms = metadata_max_age_ms
        self._patience_ms = topic_patience_ms
        self._pool = ConnectionPool(
            client_id,
            clock,
            connect_timeout_ms=connect_timeout_ms,
            wrap=wrap,
            send_timeout_ms=request_timeout_ms,
            receive_buffer_bytes=receive_buffer_bytes,
            connect_timeout_max_ms=connect_timeout_max_ms,
            reconnect_backoff_ms=reconnect_backoff_ms,
            reconnect_backoff_max_ms=reconnect_backoff_max_ms,
            max_idle_ms=max_idle_ms,
            waits=self.waits,
            on_lost_response=on_lost_response,
            spares=spares,
            has_left=lambda broker: self.lookout.has_left(broker),
        )
        self._any = AnyBroker(addresses, self._pool, clock, self.waits)
        self.lookout: Lookout = Lookout(self._pool, self._any, clock)
        self._condition = threading.Condition()
        self._closed = False
        self._brokers: dict[int, BrokerAddress] = {}
        self._controller_id = -1
        self._topics: dict[str, tuple[TopicMetadata, int]] = {}  # with the time it was read
        self._coordinators: dict[tuple[int, str], BrokerAddress] = {}

    @property
    def clock(self) -> Clock:
        return self._clock

    @property
    def retry_backoff_ms(self) -> int:
        return self._backoff_ms.first

    @property
    def request_timeout_ms(self) -> int:
        return self._request_timeout_ms

    @property
    def failover_timeout_ms(self) -> int:
        """How long a long-running caller waits for a new leader or coordinator while other brokers respond.

        A crashed broker is replaced only after its ZooKeeper session has expired, which can outlast a request.
        """
        return max(self._request_timeout_ms * _FAILOVER_TIMEOUTS, self._api_timeout_ms or 0)

    def lookup_timeout_ms(self, left_ms: int) -> int:
        """Return the time for a metadata lookup within work that has `left_ms` left.

        The lookup may outlast very short work, because its result serves the next call.
        """
        return min(self._default_timeout_ms(), max(left_ms, _LEAST_LOOKUP_MS))

    def __enter__(self) -> ClusterClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close every connection; calls in other threads fail."""
        with self._condition:
            self._closed = True
            self._condition.notify_all()
        self._any.close()
        self._pool.close()

    # -- what the cluster looks like -----------------------------------------------------------------------------

    def metadata(self, topics: Iterable[str] | None = None, timeout_ms: int | None = None) -> ClusterMetadata:
        """Ask a broker for these topics (None: all), and remember what it says. Creates no topic."""
        wanted = None if topics is None else [MetadataRequestTopic(name=name) for name in topics]
        request = MetadataRequest(topics=wanted, allow_auto_topic_creation=False, unknown_tags=MARK)
        result = ClusterMetadata.of(self.call_any(request, timeout_ms))
        now = self._clock.monotonic_ms()
        self._any.update(result.brokers.values())
        with self._condition:
            self._brokers = dict(result.brokers)
            live = {(each.host, each.port) for each in result.brokers.values()}
            self._coordinators = {key: at for key, at in self._coordinators.items() if (at.host, at.port) in live}
            self._controller_id = result.controller_id
            if wanted is None:
                self._topics.clear()
            for name, topic in result.topics.items():
                if topic.error is ErrorCode.NONE:
                    self._topics[name] = (topic, now)
                else:
                    self._topics.pop(name, None)
        return result

    def topic(self, name: str, *, refresh: bool = False) -> TopicMetadata:
        """A topic's metadata, from memory when it is fresh. Raises `ApiError` with the topic's error; before it says
        that there is no such topic it asks again for the client's `topic_patience_ms`, as brokers hear of a new topic
        one after the other."""
        return self._topic(name, None, refresh=refresh)

    def _topic(self, name: str, timeout_ms: int | None, *, refresh: bool = False) -> TopicMetadata:
        with self._condition:
            known = self._topics.get(name)
        if not refresh and known is not None and self._clock.monotonic_ms() - known[1] < self._max_age_ms:
            return known[0]
        deadline = None
        while True:
            found = self.metadata([name], timeout_ms).topics.get(name)
            deadline = deadline or self._deadline(self._patience_ms)  # an outage does not use up the patience
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if found is None else found.error
            if found is not None and code is ErrorCode.NONE:
                return found
            left = deadline - self._clock.monotonic_ms()
            if code not in _NOT_YET or left <= 0:
                raise ApiError(code, name)
            self._pause(min(self._backoff_ms.first, left))

    def forget_topics(self, names: Iterable[str]) -> None:
        """Drop the cached metadata of these topics, so that the next call asks for their leaders again."""
        with self._condition:
            for name in names:
                self._topics.pop(name, None)

    def known_topics(self) -> dict[str, TopicMetadata]:
        """The topics whose metadata is in memory and fresh. Sends no request."""
        oldest = self._clock.monotonic_ms() - self._max_age_ms
        with self._condition:
            return {name: topic for name, (topic, read) in self._topics.items() if read > oldest}

    def brokers(self) -> dict[int, BrokerAddress]:
        """The live brokers as last heard of; asks if nothing has been heard."""
        return self._live_brokers(None)

    def _live_brokers(self, timeout_ms: int | None) -> dict[int, BrokerAddress]:
        if not self._brokers:
            self.metadata([], timeout_ms)
        with self._condition:
            return dict(self._brokers)

    def versions(self, broker_id: int) -> Versions:
        """API key to (first, last) version that the broker serves."""
        return self._pool.versions(self._address(broker_id), self._deadline(None))

    # -- calls ---------------------------------------------------------------------------------------------------

    def call_any(self, message: Request, timeout_ms: int | None = None, *, max_version: int | None = None) -> Any:
        """Call whichever broker answers. One that does not is given up for another after a part of the time."""
        return self._retry(message, timeout_ms, max_version, None, frozenset())

    def call_broker(
        self, broker_id: int, message: Request, timeout_ms: int | None = None, *, max_version: int | None = None
    ) -> Any:
        """Call one broker."""
        return self._retry(
            message,
            timeout_ms,
            max_version,
            lambda ms: self._address(broker_id, ms),
            frozenset(),
            lambda ms: self.metadata([], ms),
        )

    def call_controller(
        self,
        message: Request,
        timeout_ms: int | None = None,
        *,
        max_version: int | None = None,
        repeats_throttled: bool = True,
    ) -> Any:
        """Call the controller, also when it moves meanwhile.

        A caller that resends only the parts which a quota has refused turns `repeats_throttled` off.
        """
        return self._retry(
            message,
            timeout_ms,
            max_version,
            self._controller,
            _WRONG_CONTROLLER | _REPEAT if repeats_throttled else _WRONG_CONTROLLER,
            lambda ms: self.metadata([], ms),
            forget=self._forget_controller,
        )

    def call_leader(
        self,
        topic: str,
        partition: int,
        message: Request,
        timeout_ms: int | None = None,
        *,
        max_version: int | None = None,
    ) -> Any:
        """Call the leader of a partition. Every partition that `message` names must have the same leader."""
        return self._retry(
            message,
            timeout_ms,
            max_version,
            lambda ms: self._leader(topic, partition, ms),
            _WRONG_LEADER,
            lambda ms: self.metadata([topic], ms),
            forget=lambda: self._topics.pop(topic, None),
        )

    def broker_connection(
        self, broker_id: int | BrokerAddress, timeout_ms: int | None = None
    ) -> contextlib.AbstractContextManager[tuple[Connection, Versions]]:
        """Like `leader_connection`, to one broker. An address costs no request, so its versions may be empty."""
        if isinstance(broker_id, BrokerAddress):
            return self._pool.borrowed(broker_id, self._deadline(timeout_ms), negotiate=False)
        return self._pool.borrowed(self._address(broker_id), self._deadline(timeout_ms))

    def coordinator(self, key: str, key_type: int = GROUP_COORDINATOR, *, refresh: bool = False) -> BrokerAddress:
        """The broker that coordinates a group or a transactional id. Raises `ApiError` when the answer is an error
        that does not pass, or did not in time; the text of a refusal is then the key alone, as brokers give none."""
        return self._coordinator(key, key_type, None, refresh=refresh)

    def _coordinator(self, key: str, key_type: int, timeout_ms: int | None, *, refresh: bool = False) -> BrokerAddress:
        with self._condition:
            known = self._coordinators.get((key_type, key))
        if known is not None and not refresh:
            return known
        request = FindCoordinatorRequest(key=key, key_type=key_type)
        found = self._retry(request, timeout_ms, _ONE_KEY, None, _WRONG_COORDINATOR)
        if found.error_code:
            code = ErrorCode.of(found.error_code)
            raise ApiError(code, key if code in _DENIED else found.error_message)
        address = BrokerAddress(found.node_id, found.host, found.port)
        with self._condition:
            self._coordinators[(key_type, key)] = address
        return address

    def call_coordinator(
        self,
        key: str,
        key_type: int,
        message: Request,
        timeout_ms: int | None = None,
        *,
        max_version: int | None = None,
    ) -> Any:
        """Call the coordinator of a group or a transactional id, also when it moves meanwhile."""
        return self._retry(
            message,
            timeout_ms,
            max_version,
            lambda ms: self._coordinator(key, key_type, ms),
            _WRONG_COORDINATOR,
            lambda ms: self._coordinator(key, key_type, ms, refresh=True),
            forget=lambda: self._coordinators.pop((key_type, key), None),
        )

    # -- how -----------------------------------------------------------------------------------------------------

    def _deadline(self, timeout_ms: int | None) -> int:
        limit = self._request_timeout_ms if timeout_ms is None else timeout_ms
        return self._clock.monotonic_ms() + limit

    def _default_timeout_ms(self) -> int:
        """The timeout of a call that gives none. It is at most the request timeout until the cluster has been reached.

        A wrong address should fail soon, whereas a cluster that was reached before is likely to return.
        """
        limit = self._api_timeout_ms or self._request_timeout_ms
        return limit if self._reached.is_set() else min(limit, self._request_timeout_ms)

    def _retry(
        self,
        message: Request,
        timeout_ms: int | None,
        max_version: int | None,
        target: Callable[[int], BrokerAddress] | None,
        wrong: frozenset[ErrorCode],
        refresh: Callable[[int], object] | None = None,
        *,
        forget: Callable[[], object] = lambda: None,
    ) -> Any:
        """Call the `target`, or else any broker, until the answer has none of the `wrong` errors or the time is over.
        `target` and `refresh` take the time that their lookups may use.

        A broker that hangs leaves no time to `refresh`. `forget` then runs under the lock, so that the next call looks
        for its successor.
        """
        if addresses := _FORWARDED_FOR.get():
            message = copy.copy(message)
            message.unknown_tags = {**(message.unknown_tags or {}), FORWARDED_TAG: addresses.encode(errors="replace")}
        total_ms = self._default_timeout_ms() if timeout_ms is None else timeout_ms
        deadline = self._deadline(total_ms)
        is_limited = self._api_timeout_ms is not None and message.API_KEY in _REPEATABLE
        longest_ms = min(total_ms, self._request_timeout_ms) if is_limited else total_ms
        attempts_ms = Backoff(longest_ms if target else longest_ms // _ANY_PARTS, longest_ms)
        attempt_ms, backoff = attempts_ms.first, self._backoff_ms.first
        codes = API[message.API_KEY].error_codes
        response: Any = None
        failure: Exception | None = None
        while True:
            if self._closed:
                raise ConnectionFailed("the client is closed")
            had_time, limit = False, min(deadline, self._deadline(attempt_ms))
            try:
                address = target(self._lookup_ms(deadline)) if target else self._any.choose(limit)
                had_time = self._clock.monotonic_ms() < deadline
                response = self._pool.call(address, message, deadline, max_version, step_ms=attempt_ms)
                self._reached.set()
                passing = wrong.intersection(map(ErrorCode.of, set(codes(response))))
                if not passing:
                    return response
                refusal: object = f"{address} responds with {min(passing).name}"
            except AuthenticationFailed:
                raise
            except ConnectionFailed as error:
                failure, refusal = _more_telling(failure, error), None
            except ApiError as error:
                if not error.code.retriable or error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    raise  # `topic` has waited for it already
                failure = refusal = error
            left = deadline - self._clock.monotonic_ms()
            if left <= 0:
                if had_time:
                    with self._condition:
                        forget()
                break
            if refusal is not None:
                self.waits.note(f"a broker to serve {type(message).__name__}", refusal, total_ms - left)
            if self._clock.monotonic_ms() >= limit:  # the broker may only be slow
                attempt_ms = attempts_ms.following(attempt_ms)
            self._pause(min(backoff, left))
            backoff = self._backoff_ms.following(backoff)
            if refresh is not None:
                try:
                    refresh(self._lookup_ms(deadline))
                except AuthenticationFailed:
                    raise
                except (ConnectionFailed, ApiError) as error:
                    failure = _more_telling(failure, error)
        if response is not None:
            return response
        if isinstance(failure, ApiError):
            raise failure
        reason = self.waits.explain(failure)
        raise ClusterUnavailable(f"no response to {type(message).__name__}: {reason}") from failure

    def _lookup_ms(self, deadline: int) -> int:
        return self.lookup_timeout_ms(deadline - self._clock.monotonic_ms())

    def _pause(self, duration_ms: int) -> None:
        """Wait, but not beyond `close`."""
        with self._condition:
            if not self._closed:
                self._clock.wait(self._condition, duration_ms)

    def _address(self, broker_id: int, timeout_ms: int | None = None) -> BrokerAddress:
        found = self._live_brokers(timeout_ms).get(broker_id)
        if found is None:
            raise ApiError(ErrorCode.BROKER_NOT_AVAILABLE, f"there is no broker {broker_id}")
        return found

    def _controller(self, timeout_ms: int) -> BrokerAddress:
        if self._controller_id == _FORGOTTEN:
            self.metadata([], timeout_ms)
        found = self._live_brokers(timeout_ms).get(self._controller_id)
        if found is None:
            raise ConnectionFailed("the cluster has no controller at the moment")
        return found

    def _forget_controller(self) -> None:
        self._controller_id = _FORGOTTEN

    def _leader(self, topic: str, partition: int, timeout_ms: int | None = None) -> BrokerAddress:
        known = self._topic(topic, timeout_ms)
        found = known.partitions.get(partition)
        if found is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{topic}-{partition}")
        leader = self._live_brokers(timeout_ms).get(found.leader)
        if leader is None:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"{topic}-{partition} has no leader at the moment")
        return leader


def parse_bootstrap(bootstrap: str | Sequence[str]) -> list[BrokerAddress]:
    """`host:port` items, comma-separated or as a list; IPv6 addresses in brackets. Raises ValueError."""
    items = bootstrap.split(",") if isinstance(bootstrap, str) else list(bootstrap)
    addresses: list[BrokerAddress] = []
    for item in filter(None, map(str.strip, items)):
        # Kafka's Java client ignores a listener name, as in PLAINTEXT://host:9092.
        host, colon, port = item.rpartition("://")[2].rpartition(":")
        if not colon or not host or not port.isdecimal() or not 0 < int(port) < 65536:
            raise ValueError(f"{item!r} is not host:port")
        addresses.append(BrokerAddress(_FIRST_BOOTSTRAP_ID - len(addresses), host.strip("[]"), int(port)))
    if not addresses:
        raise ValueError("no bootstrap server was specified")
    return addresses


def _more_telling(before: Exception | None, last: Exception) -> Exception:
    """The error to report: the earlier one if the last is a timeout, as that attempt may have had little time."""
    timed_out = isinstance(last, RequestTimedOut) or isinstance(last.__cause__, TimeoutError)
    return before if before is not None and timed_out else last
