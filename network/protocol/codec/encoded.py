"""An array whose elements are already encoded."""

from __future__ import annotations

from typing import Any


class Encoded(list[Any]):
    """The elements, and in `parts` their bytes in the version of the response, which the encoder takes instead.

    Only the arrays of structs named in `ELEMENTS` are checked for it, so that no other message pays for the check.
    """

    ELEMENTS = frozenset({"MetadataResponseTopic"})
    parts: list[bytes]
