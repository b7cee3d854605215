"""A place in a doubly linked ring."""

from __future__ import annotations

from typing import Any


class Link:
    """`next_link` is None exactly when it is in no ring."""

    __slots__ = ("next_link", "prev_link")

    next_link: Any
    prev_link: Any
