"""What commands and the console add to Kafka's requests for the audit log. Other brokers skip these tagged fields.

docs/development/internals.md says which message carries what.
"""

from __future__ import annotations

from typing import Final

from odradek.network.protocol.message import Struct
from odradek.network.protocol.replica_tags import TAG

BY_OPERATOR: Final = {TAG: b"\x01"}
"""It is not empty, so the request's last byte is not 0, as that of every flexible request without a tag is."""
FORWARDED_TAG: Final = TAG + 1
"""It has the addresses for which the console sends a request, as UTF-8."""


def forwarded_for(request: Struct) -> str:
    """The addresses for which a request says that it was sent; empty if it names none."""
    return str((request.unknown_tags or {}).get(FORWARDED_TAG, b""), "utf-8", "replace")
