"""Whether the broker lives and whether it is ready, for orchestrators: `/health/live` and `/health/ready`.

Live: no thread is stuck. Ready: every check that start-up has announced passes; until all are announced it is not.
A warning is reported with the readiness and does not change it. A broker that is catching up serves clients, so only
`/health/ready` waits for that, and `problems` leaves it out.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from http import HTTPStatus

from odradek.broker.monitoring.http.messages import HttpRequest, HttpResponse, json_response

# Returns what is wrong, or None.
Check = Callable[[], str | None]

CHECKS = ("broker state", "ZooKeeper", "registration", "metadata", "log directories", "background threads")
OUTSIDE_ISRS = "replicas outside their ISRs"


class Health:
    """The checks of one process, by name. `names` are those that it has to announce."""

    def __init__(self, liveness: Check = lambda: None, names: Sequence[str] = CHECKS) -> None:
        self._names = names
        self._liveness = liveness
        self._checks: dict[str, Check] = {}
        self._warnings: dict[str, Check] = {}
        self.catching_up: Check | None = None
        """Which replicas a broker still waits for after its start."""

    def add(self, name: str, check: Check) -> None:
        """Announce one of `names`; it is called from the HTTP thread and must not block. Raises `ValueError`."""
        if name not in self._names:
            raise ValueError(f"unknown health check {name!r}")
        self._checks[name] = check

    def add_warning(self, name: str, check: Check) -> None:
        """Add a check of something that all brokers share, so that taking this one out of service would not help."""
        self._warnings = {**self._warnings, name: check}

    def problems(self) -> dict[str, str | None]:
        """What is wrong, by check; None where all is well."""
        return {name: self._problem(name) for name in self._names}

    def _waits(self) -> dict[str, str | None]:
        return {} if self.catching_up is None else {OUTSIDE_ISRS: self.catching_up()}

    async def live(self, _request: HttpRequest) -> HttpResponse:
        problem = self._liveness()
        if problem is not None:
            return json_response(HTTPStatus.SERVICE_UNAVAILABLE, {"status": "not live", "problem": problem})
        return json_response(HTTPStatus.OK, {"status": "live"})

    async def ready(self, _request: HttpRequest) -> HttpResponse:
        problems = self.problems() | self._waits()
        is_ready = not any(problems.values())
        warnings = {name: problem for name, check in self._warnings.items() if (problem := check())}
        return json_response(
            HTTPStatus.OK if is_ready else HTTPStatus.SERVICE_UNAVAILABLE,
            {
                "status": "ready" if is_ready else "not ready",
                "checks": {name: problem or "ok" for name, problem in problems.items()},
                **({"warnings": warnings} if warnings else {}),
            },
        )

    def _problem(self, name: str) -> str | None:
        check = self._checks.get(name)
        if check is None:
            return "not started yet"
        try:
            return check()
        except Exception as error:
            return f"the check failed: {error}"
