"""TLS for HTTPS requests to an identity provider, configured by the `ssl.*` options of a login module."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.network.tls.client import CurrentContext


def https_context(options: Mapping[str, str], server: str) -> CurrentContext:
    """`server` names the peer in the log. Raises ValueError if a store cannot be read.

    The host name is always verified: Java's HTTPS client ignores `ssl.endpoint.identification.algorithm`.
    """
    context = CurrentContext({**options, "ssl.endpoint.identification.algorithm": "https"}.get, server)
    context()
    return context
