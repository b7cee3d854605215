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


def subject_and_version(text: str) -> tuple[str, str]:
    """The parts of ``SUBJECT[:VERSION]``. A subject may contain colons itself, as in ``:.eu:orders-value``."""
    subject, _, version = text.rpartition(":")
    is_version = version == "latest" or (version.isascii() and version.isdigit() and len(version) <= 10)
    return (subject, version) if subject and is_version else (text, "latest")
