"""Keeps the names of topics and groups from other machines that lack the password of the HTTP port."""

from __future__ import annotations

import base64
from http import HTTPStatus

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.monitoring.http.health import Health
from odradek.broker.monitoring.http.messages import Handler, HttpRequest, HttpResponse, json_response, text_response
from odradek.network.dns_rebinding import is_loopback
from odradek.network.inputs.text_files import TextError, read_text
from odradek.network.sasl.mechanism import same_secret

KEY = "odradek.http.password.file"


class Login:
    """HTTP Basic with any user name. Requests from loopback need none, and without a file no request does."""

    def __init__(self, file: str | None, setting: str = KEY) -> None:
        """Read the password from `file`, if there is one. Messages name it by `setting`. Raises `ConfigError`."""
        self._setting = setting
        try:
            self._password = None if file is None else read_text(file).encode().strip()
        except OSError as error:
            raise ConfigError(f"{setting}: cannot read {file}: {error.strerror}") from None
        except TextError as error:
            raise ConfigError(f"{setting}: {file}: {error}") from None
        if self._password == b"":
            raise ConfigError(f"{setting}: {file} is empty")

    def routes(self, metrics: Handler, health: Health) -> dict[str, Handler]:
        """Return the handlers of the metrics and the health checks by path, each behind this login."""
        return {
            "/metrics": self.required(metrics),
            "/health/live": self.for_details(health.live),
            "/health/ready": self.for_details(health.ready),
        }

    def required(self, handler: Handler) -> Handler:
        """Wrap a handler so that it refuses a request without a login."""

        async def handle(request: HttpRequest) -> HttpResponse:
            if self._admits(request):
                return await handler(request)
            challenge = {"www-authenticate": 'Basic realm="odradek"'}
            return text_response(HTTPStatus.UNAUTHORIZED, f"log in with the password in {self._setting}", **challenge)

        return handle

    def for_details(self, handler: Handler) -> Handler:
        """Wrap a handler so that a request without a login gets only the status: a reason may name a partition."""

        async def handle(request: HttpRequest) -> HttpResponse:
            response = await handler(request)
            if self._admits(request):
                return response
            verdict = request.path.rpartition("/")[2]
            is_well = response.status is HTTPStatus.OK
            return json_response(response.status, {"status": verdict if is_well else f"not {verdict}"})

        return handle

    def _admits(self, request: HttpRequest) -> bool:
        if self._password is None or is_loopback(request.peer):
            return True
        scheme, _, encoded = request.headers.get("authorization", "").partition(" ")
        try:
            given = base64.b64decode(encoded).partition(b":")[2]
        except ValueError:
            return False
        return scheme.lower() == "basic" and same_secret(given, self._password)
