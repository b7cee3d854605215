"""The values of `inter.broker.protocol.version` and `log.message.format.version`, which Kafka's files may have."""

from __future__ import annotations

# fmt: off
_NAMES = (
    "0.8.0", "0.8.1", "0.8.2", "0.9.0", "0.10.0-IV0", "0.10.0-IV1", "0.10.1-IV0", "0.10.1-IV1", "0.10.1-IV2",
    "0.10.2-IV0", "0.11.0-IV0", "0.11.0-IV1", "0.11.0-IV2", "1.0-IV0", "1.1-IV0", "2.0-IV0", "2.0-IV1", "2.1-IV0",
    "2.1-IV1", "2.1-IV2", "2.2-IV0", "2.2-IV1", "2.3-IV0", "2.3-IV1", "2.4-IV0", "2.4-IV1", "2.5-IV0", "2.6-IV0",
    "2.7-IV0", "2.7-IV1", "2.7-IV2", "2.8-IV0", "2.8-IV1", "3.0-IV0", "3.0-IV1", "3.1-IV0", "3.2-IV0", "3.3-IV0",
    "3.3-IV1", "3.3-IV2", "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1",
)
# fmt: on
PROTOCOL = "3.9-IV0"
"""What every broker speaks, whatever is configured."""


def resolve_version(text: str) -> str:
    """The full name of a version given in full (`3.9-IV0`) or short (`3.9`, `2.7.1`: the last of that release).

    Raises `ValueError` for a version that does not exist.
    """
    if text in _NAMES:
        return text
    parts = text.split("-")[0].split(".")
    release = ".".join(parts[:3] if parts[0] == "0" else parts[:2])
    # A bare release means its last version; "0.10.0" is also a prefix of nothing else.
    matches = [name for name in _NAMES if name.split("-")[0] == release]
    if not matches or (len(text.split("-")) > 1):
        raise ValueError(f"Version {text!r} is not a valid version. The valid versions are {', '.join(_NAMES)}")
    return matches[-1]


def is_below_protocol(text: str) -> bool:
    """Whether a valid version is older than `PROTOCOL`."""
    return _NAMES.index(resolve_version(text)) < _NAMES.index(PROTOCOL)
