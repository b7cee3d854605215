"""The fault rules of one cluster, in files that its brokers, its supervisor and `odradek dev faults` share.

The rules and their hits are a JSON file that is changed under a lock, so a count holds across brokers and restarts.
The locked file has one byte for each API key, which says whether a rule waits for that API, one for the rules with
an event, and two for chaos. Brokers map it, and so look at nothing else while there is no rule.
"""

from __future__ import annotations

import contextlib
import difflib
import json
import mmap
from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass, replace
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from odradek.client.errors import CommandError
from odradek.dev.faults.parts import SELECTORS, selectors_of
from odradek.network.protocol.api import API, ApiKey, ApiSpec
from odradek.network.protocol.errors import ErrorCode
from odradek.platform import IS_WINDOWS
from odradek.platform.files import fs, locks, read_bytes
from odradek.reporting.audit import Actor

MAX_RULES: Final = 1_000
MAX_DELAY_S: Final = 3_600
REGISTRY: Final = "SchemaRegistry"
"""In place of an API, for the HTTP requests to the cluster's schema registry. Its errors are HTTP statuses."""
CHAOS: Final = 255
"""The place of the byte that says whether chaos is on."""
UNUSED: Final = 256
"""The byte at this place is set from the start of a test under chaos until the cluster gets a request."""
STREAMS: Final = 254
"""The place of the byte that says whether a rule has an event. It stays set after the hit, while the event unfolds."""
DRAWN: Final = 0
"""The id of the rules of chaos."""
_EVENTS: Final = ("pause", "rebalance", "handover")
_KEYS: Final = 257
_OF_ANY_API: Final = ("client_id", "broker")
_STATUSES: Final = [str(each.value) for each in HTTPStatus if each >= HTTPStatus.BAD_REQUEST]
_BETWEEN_BROKERS: Final = (
    "LeaderAndIsr", "StopReplica", "UpdateMetadata", "ControlledShutdown", "WriteTxnMarkers", "AlterPartition",
    "Envelope", "AllocateProducerIds", "InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState",
    "DeleteShareGroupState", "ReadShareGroupStateSummary",
)  # fmt: skip
CLIENT_APIS: Final[dict[str, ApiSpec]] = {
    API[key].name: API[key] for key in ApiKey if API[key].name not in _BETWEEN_BROKERS
}
_ERRORS: Final = [each.name for each in ErrorCode if each is not ErrorCode.NONE]
_OTHER_ERROR_NAMES: Final = {
    "NOT_LEADER_FOR_PARTITION": "NOT_LEADER_OR_FOLLOWER",
    **{str(ErrorCode[name].value): name for name in _ERRORS},
}
"""The name that Kafka had and its clients keep, and the codes, which are confluent-kafka's constants."""
OWNER = Actor("Local:owner", "127.0.0.1", "odradek-dev")
"""In the audit log: a command or a test that has the token of the cluster's supervisor."""


@dataclass(frozen=True)
class Rule:
    """The arguments of `Cluster.inject`, and the number of requests that they have hit."""

    api: str
    error: str | None = None
    delay: float | None = None
    disconnect: bool = False
    applied: bool = False
    times: int | None = 1
    topic: str | None = None
    partition: int | None = None
    group: str | None = None
    transactional_id: str | None = None
    client_id: str | None = None
    broker: int | None = None
    after: int = 0
    event: str | None = None
    id: int = 0
    hits: int = 0
    skipped: int = 0

    @property
    def is_active(self) -> bool:
        return self.times is None or self.hits < self.times

    @property
    def wanted(self) -> dict[str, Any]:
        """The selectors that are about the request's content."""
        return {name: getattr(self, name) for name in SELECTORS if getattr(self, name) is not None}

    def __str__(self) -> str:
        """Format the rule as the arguments of `inject`."""
        plain = asdict(Rule(self.api))
        given = asdict(replace(self, id=0, hits=0, skipped=0)).items()
        return ", ".join([self.api, *(f"{name}={value!r}" for name, value in given if value != plain[name])])

    def checked(self, brokers: int) -> Rule:
        """The rule with Kafka's spelling of its names. Raises CommandError."""
        api = _known(self.api, [*CLIENT_APIS, REGISTRY], "client API")
        if api == REGISTRY:
            error, has = None if self.error is None else _known(self.error, _STATUSES, "HTTP error status"), []
        else:
            given = _OTHER_ERROR_NAMES.get(str(self.error).upper(), self.error)
            error = None if given is None else _known(given, _ERRORS, "error")
            has = [*(name for name in SELECTORS if name in selectors_of(CLIENT_APIS[api])), *_OF_ANY_API]
        if lacking := [
            name for name in (*SELECTORS, *_OF_ANY_API) if getattr(self, name) is not None and name not in has
        ]:
            raise _refused(f"{api} cannot be selected by {lacking[0]}; it has {', '.join(has) or 'no selectors'}")
        ranges = ("times", 1, 2**31), ("after", 0, 2**31), ("partition", 0, 2**31), ("broker", 0, brokers - 1)
        for name, lowest, highest in ranges:
            value = getattr(self, name)
            if value is not None and (type(value) is not int or not lowest <= value <= highest):
                raise _refused(f"{name} must be an integer from {lowest} to {highest}, not {value!r}")
        for name in ("topic", "group", "transactional_id", "client_id"):
            if not isinstance(value := getattr(self, name), str | None):
                raise _refused(f"{name} must be a string, not {value!r}")
        for name in ("disconnect", "applied"):
            if (value := getattr(self, name)) not in (True, False, None):
                raise _refused(f"{name} must be True or False, not {value!r}")
        if self.delay is not None and (type(self.delay) not in (int, float) or not 0 < self.delay <= MAX_DELAY_S):
            raise _refused(f"delay must be above 0 and at most {MAX_DELAY_S} seconds, not {self.delay!r}")
        event = None if self.event is None else _known(self.event, _EVENTS, "event")
        if event and (api != "Fetch" or error or self.delay or self.disconnect or self.applied):
            raise _refused("an event needs the API Fetch, and excludes error, delay, disconnect and applied")
        if error is None and self.delay is None and not self.disconnect and not event:
            raise _refused("a fault needs an error, a delay or a disconnect")
        if error is not None and self.disconnect:
            raise _refused("an error cannot be combined with a disconnect, which sends no response")
        return replace(self, api=api, error=error, after=self.after or 0, event=event)


def _refused(reason: str) -> CommandError:
    return CommandError(reason, exit_code=2)


def _known(name: object, names: Collection[str], kind: str) -> str:
    def folded(text: object) -> str:
        return str(text).replace("_", "").replace("-", "").lower()

    spellings = {folded(each): each for each in names}
    if folded(name) in spellings:
        return spellings[folded(name)]
    close = difflib.get_close_matches(folded(name), spellings, 1)
    raise _refused(f"there is no {kind} {name!r}" + (f"; did you mean {spellings[close[0]]}?" if close else ""))


class RuleFile:
    """The rules of the cluster in `directory`. Any thread of any process may use it. Methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.run_file = directory / "chaos.json"
        self._rules = directory / "faults.json"
        self._armed = directory / "faults.lock"

    def create(self) -> None:
        """Begin without rules, whatever an earlier run has left."""
        self.run_file.unlink(missing_ok=True)
        self._armed.touch()
        with self._armed.open("r+b") as file:  # not cut, since a broker of another run may still have it mapped
            file.write(bytes(_KEYS))
        self._rules.write_text(json.dumps({"last_id": 0, "rules": []}))

    def armed(self) -> mmap.mmap:
        """Map the file that has a byte for each API key, which is not 0 while a rule for that API is active."""
        with self._armed.open("rb") as file:
            return mmap.mmap(file.fileno(), _KEYS, access=mmap.ACCESS_READ)

    def note_use(self) -> None:
        """Clear the byte at `UNUSED`. This takes no lock, so a broker's event loop may call it."""
        with self._armed.open("r+b") as file:
            fs.pwrite(file.fileno(), b"\0", UNUSED)

    def rules(self) -> list[Rule]:
        """Those that have not been removed, the oldest first.

        The file is replaced whole, so only Windows needs the lock: a broker that was paused while it had the file open
        would keep all others from replacing it.
        """
        with self.locked() if IS_WINDOWS else contextlib.nullcontext():
            return [Rule(**each) for each in json.loads(read_bytes(self._rules))["rules"]]

    @contextlib.contextmanager
    def locked(self) -> Iterator[int]:
        """Keep all others from changing the rules."""
        with self._armed.open("r+b") as file:
            locks.flock(file, locks.LOCK_EX)
            yield file.fileno()

    @contextlib.contextmanager
    def _changing(self) -> Iterator[list[Rule]]:
        """Stores what the block does to the list, and gives new rules their ids."""
        with self.locked() as armed:
            stored = json.loads(read_bytes(self._rules))
            last_id, rules = stored["last_id"], [Rule(**each) for each in stored["rules"]]
            yield rules
            for index, rule in enumerate(rules):
                if not rule.id:
                    last_id += 1
                    rules[index] = replace(rule, id=last_id)
            fresh = self._rules.with_suffix(".new")
            fresh.write_text(json.dumps({"last_id": last_id, "rules": [asdict(each) for each in rules]}))
            fs.replace(fresh, self._rules)
            keys: set[int] = {CLIENT_APIS[each.api].key for each in rules if each.is_active and each.api != REGISTRY}
            keys |= {STREAMS for each in rules if each.event}
            fs.pwrite(armed, bytes(key in keys for key in range(CHAOS)), 0)

    def add(self, rule: Rule) -> Rule:
        """Add a rule. Every broker applies it when this returns. Raises CommandError."""
        with self._changing() as rules:
            if len(rules) >= MAX_RULES:
                raise CommandError(f"a cluster can have {MAX_RULES} faults; remove some first")
            rules.append(rule)
        return rules[-1]

    def remove(self, ids: Collection[int] | None = None) -> list[Rule]:
        """Remove these rules, or all, and return them with their final hits."""
        with self._changing() as rules:
            removed = [each for each in rules if ids is None or each.id in ids]
            rules[:] = [each for each in rules if each not in removed]
        return removed

    def hit(self, rule_id: int) -> bool:
        """Count a hit. False if the rule lets this request pass, or has been used up or removed meanwhile."""
        with self._changing() as rules:
            for index, rule in enumerate(rules):
                if rule.id == rule_id and rule.is_active:
                    is_hit = rule.skipped >= rule.after
                    rules[index] = replace(rule, hits=rule.hits + is_hit, skipped=rule.skipped + (not is_hit))
                    return is_hit
        return False
