"""Subjects and contexts. The subject `:.eu:orders-value` is `orders-value` in the context `.eu`."""

from __future__ import annotations

from odradek.registry.errors import Code, RestError

DEFAULT_CONTEXT = "."
ANY_CONTEXT = ":*:"
MAX_SUBJECT_LENGTH = 1024
_RESERVED = ("__GLOBAL", "__EMPTY")


def split(subject: str) -> tuple[str, str]:
    """The context and the name within it, which is empty if the subject stands for the context itself."""
    if not subject.startswith(":."):
        return DEFAULT_CONTEXT, subject
    context, _, name = subject[1:].partition(":")
    return context, name


def context_of(subject: str) -> str:
    return split(subject)[0]


def qualified(context: str, subject: str) -> str:
    """The one spelling of a subject, which is in `context` unless it names its own."""
    if subject.startswith(":."):
        context, subject = split(subject)
    return subject if context == DEFAULT_CONTEXT else f":{context}:{subject}"


def matches_prefix(subject: str, prefix: str) -> bool:
    """A prefix selects within one context, or within all if it begins with `:*:`."""
    context, name = split(subject)
    if prefix.startswith(ANY_CONTEXT):
        return name.startswith(prefix.removeprefix(ANY_CONTEXT))
    wanted, start = split(prefix)
    return context == wanted and name.startswith(start)


def is_well_formed(subject: str) -> bool:
    """Whether it names a subject, not a context, in characters that can be sent to the brokers."""
    return bool(split(subject)[1]) and len(subject) <= MAX_SUBJECT_LENGTH and subject.isprintable()


def check_subject(subject: str, *, may_be_context: bool = False) -> None:
    """Raises RestError for a subject under which nothing may be stored."""
    name = split(subject)[1]
    if len(subject) > MAX_SUBJECT_LENGTH:
        raise RestError(Code.INVALID_SUBJECT, f"A subject has at most {MAX_SUBJECT_LENGTH} characters")
    is_reserved = name in _RESERVED or name.startswith((ANY_CONTEXT, ":.")) or subject.startswith(":.:")
    if is_reserved or not subject.isprintable() or not (name or may_be_context):
        raise RestError(Code.INVALID_SUBJECT, f"{subject!r} is not a valid subject")
