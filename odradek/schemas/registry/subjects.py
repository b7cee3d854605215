"""The context in a subject's name: ``:.eu:orders-value`` is ``orders-value`` in the context ``.eu``."""

from __future__ import annotations

import re

_CONTEXT = re.compile(r":\.[^:]*:")


def context_of(subject: str) -> str:
    """The ``:.context:`` prefix of a subject; empty if it has none."""
    match = _CONTEXT.match(subject)
    return match[0] if match else ""


def qualified(subject: str, parent: str) -> str:
    """The subject in the context of `parent`, unless it names a context itself."""
    return subject if context_of(subject) else context_of(parent) + subject


def acl_topic(subject: str) -> str:
    """The name of the topic resource whose ACLs govern a subject."""
    topic, _, suffix = subject.rpartition("-")
    return topic if topic and suffix in ("key", "value") else subject
