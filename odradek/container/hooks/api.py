"""The few requests that the hooks send to Kubernetes, as the pod's service account."""

from __future__ import annotations

import json
import os
import ssl
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from odradek.container.plan import RefusedError

Object = dict[str, Any]

_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_TIMEOUT_S = 30


class Api:
    """Kubernetes' API for one namespace. Paths are like `statefulsets/NAME`.

    Raises `OSError` if a later attempt may succeed, and otherwise `RefusedError`.
    """

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace

    def get(self, path: str) -> Object | None:
        """None if the object does not exist."""
        return self._request("GET", path)

    def create(self, path: str, body: Object) -> None:
        self._request("POST", path, json.dumps(body))

    def replace(self, path: str, body: Object) -> None:
        self._request("PUT", path, json.dumps(body))

    def delete(self, path: str) -> None:
        self._request("DELETE", path)

    def _request(self, method: str, path: str, body: str | None = None) -> Object | None:
        group = "apis/apps/v1" if path.startswith(("statefulsets", "deployments")) else "api/v1"
        # The default context of Python 3.13 refuses the authorities of older clusters, which lack a key identifier.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(_ACCOUNT / "ca.crt")
        headers = {"Authorization": f"Bearer {(_ACCOUNT / 'token').read_text()}", "Content-Type": "application/json"}
        host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
        with closing(HTTPSConnection(host, port, timeout=_TIMEOUT_S, context=tls)) as connection:
            connection.request(method, f"/{group}/namespaces/{self._namespace}/{path}", body, headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status == HTTPStatus.NOT_FOUND and body is None:
            return None
        if response.status == HTTPStatus.TOO_MANY_REQUESTS or response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise ConnectionError(f"Kubernetes cannot serve {method} {path} now: {text}")
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise RefusedError(f"Kubernetes has refused {method} {path}: {text}")
        found: Object = json.loads(text)
        return found
