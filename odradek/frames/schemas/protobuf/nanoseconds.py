"""Tells a caller whether timestamps have lost nanoseconds, since their columns hold only microseconds.

Decoders are shared by all threads, so the caller's context keeps the answer.
"""

from __future__ import annotations

from contextvars import ContextVar

ARE_CUT = ContextVar("nanoseconds are cut", default=False)
"""A decoder sets it, and never clears it."""
