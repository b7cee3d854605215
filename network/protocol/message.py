"""Base classes of messages: `Struct` (nested), `Message` (has versions), `Request`, `Response`, `StoredPayload`.

A class body lists fields (see `fields`); the metaclass turns them into slots, a keyword constructor in which every
field has a default, equality and repr. Encode and decode functions are compiled the first time that a (message,
version) is used. A message can also be read and written as flat rows, without objects (see `codec.rows`).
"""

from __future__ import annotations

import struct
import sys
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Self, TypeAlias, TypeVar, cast, dataclass_transform

from odradek.network.protocol.codec import rows
from odradek.network.protocol.codec.bounded import MAX_ENTRIES, compile_bounded
from odradek.network.protocol.codec.decoding import Decoder, compile_decoder
from odradek.network.protocol.codec.diagnosis import explain
from odradek.network.protocol.codec.encoding import Encoder, compile_encoder, joined
from odradek.network.protocol.codec.primitives import BAD_BYTES, BAD_VALUES, left_over, malformed, unencodable
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.fields import NEVER, UNSET, Buffer, Field

if TYPE_CHECKING:
    from odradek.network.protocol.file_range import FileRange

    Part: TypeAlias = bytes | memoryview | FileRange

T = TypeVar("T")

_VERSION = struct.Struct(">h").unpack_from


@dataclass_transform(kw_only_default=True, eq_default=True)
class StructMeta(type):
    """Turns the declared fields of a class body into slots and a constructor."""

    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any], **options: Any) -> StructMeta:
        fields = tuple(value.named(key) for key, value in namespace.items() if isinstance(value, Field))
        for field in fields:
            del namespace[field.name]
            if field.lazy:
                namespace[field.name] = _lazy_property(field)
        inherited = any(isinstance(base, StructMeta) for base in bases)
        if not inherited:
            del namespace["unknown_tags"]
        namespace["__slots__"] = tuple(field.slot for field in fields) + (() if inherited else ("unknown_tags",))
        namespace["FIELDS"] = fields
        namespace["__init__"] = _first_init
        return super().__new__(mcs, name, bases, namespace, **options)


def _lazy_property(field: Field) -> property:
    """A struct field that is made of defaults when it is first looked at, so that absent ones cost nothing."""
    slot, cls = field.slot, field.struct
    assert cls is not None

    def get(self: Any) -> Any:
        value = getattr(self, slot)
        if value is None:
            value = cls()
            setattr(self, slot, value)
        return value

    def put(self: Any, value: Any) -> None:
        setattr(self, slot, value)

    return property(get, put)


def _first_init(self: Any, *args: Any, **kwargs: Any) -> None:
    """Stands in for the constructor until a class is first instantiated."""
    cls = type(self)
    cls.__init__ = _compile_init(cls)
    cls.__init__(self, *args, **kwargs)


def _compile_init(cls: type[Struct]) -> Any:
    env: dict[str, Any] = {}
    parameters, body = ["self"], ["self.unknown_tags = unknown_tags"]
    for field in cls.FIELDS:
        name = field.name
        if field.kind == "array" and field.default is UNSET:
            env["_unset"] = UNSET
            parameters.append(f"{name}=_unset")
            body.append(f"self.{name} = [] if {name} is _unset else {name}")
        else:
            env[f"_d_{name}"] = None if field.lazy else field.default
            parameters.append(f"{name}=_d_{name}")
            body.append(f"self.{field.slot} = {name}")
    parameters.append("unknown_tags=None")
    source = f"def __init__({', '.join(parameters)}):\n    " + "\n    ".join(body) + "\n"
    exec(compile(source, f"<{cls.__name__} constructor>", "exec"), env)
    return env["__init__"]


class Struct(metaclass=StructMeta):
    """Named fields that are encoded one after the other."""

    FIELDS: ClassVar[tuple[Field, ...]]

    unknown_tags: dict[int, bytes] | None = None
    """Tagged fields that this version does not know, by tag; kept so that re-encoding loses nothing."""

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        for field in self.FIELDS:
            if getattr(self, field.name) != getattr(other, field.name):
                return False
        return (self.unknown_tags or None) == (other.unknown_tags or None)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        shown = [f"{field.name}={_shown(getattr(self, field.slot))}" for field in self.FIELDS]
        if self.unknown_tags:
            shown.append(f"unknown_tags={self.unknown_tags!r}")
        return f"{type(self).__name__}({', '.join(shown)})"


def _shown(value: Any) -> str:
    if isinstance(value, memoryview):
        return f"<{value.nbytes} bytes>"
    return repr(value)


class _ByVersion(dict[int, T]):
    """One function for each version of a message, compiled when it is first asked for."""

    __slots__ = ("_compile", "_message")

    def __init__(self, message: type[Message], compile_version: Callable[[type[Message], int], T]) -> None:
        self._message, self._compile = message, compile_version

    def __missing__(self, version: int) -> T:
        if not self._message.MIN_VERSION <= version <= self._message.MAX_VERSION:
            raise ProtocolError(f"{self._message.__name__} has no version {version}")
        function = self[version] = self._compile(self._message, version)
        return function


class Message(Struct):
    """A struct with versions: a request, a response, or a stored payload."""

    API_KEY: ClassVar[int] = -1
    MIN_VERSION: ClassVar[int] = 0
    MAX_VERSION: ClassVar[int] = 0
    FLEXIBLE_VERSION: ClassVar[int] = NEVER
    """The first version with compact lengths and tagged fields; NEVER if there is none."""

    decode_rows: ClassVar[Mapping[int, rows.Decoder]]
    """By version: `(frame, position, most entries) -> row`. Raises ProtocolError or TooManyEntriesError."""
    encode_rows: ClassVar[Mapping[int, rows.Encoder]]
    """By version: `(row) -> bytes`. Raises ProtocolError."""
    frame_rows: ClassVar[Mapping[int, rows.Framer]]
    """By version, for a response: `(correlation id, row) -> the whole frame as a gather list`."""

    _decoders: ClassVar[dict[int, Decoder]]
    _bounded_decoders: ClassVar[dict[int, Decoder]]
    _encoders: ClassVar[dict[int, Encoder]]

    def __init_subclass__(
        cls, *, key: int = -1, versions: tuple[int, int] = (0, 0), flexible: int = NEVER, **options: Any
    ) -> None:
        super().__init_subclass__(**options)
        cls.API_KEY = key
        cls.MIN_VERSION, cls.MAX_VERSION = versions
        cls.FLEXIBLE_VERSION = flexible
        cls._decoders = _ByVersion(cls, compile_decoder)
        cls._bounded_decoders = _ByVersion(cls, compile_bounded)
        cls._encoders = _ByVersion(cls, compile_encoder)
        cls.decode_rows = _ByVersion(cls, rows.compile_decoder)
        cls.encode_rows = _ByVersion(cls, rows.compile_encoder)
        cls.frame_rows = _ByVersion(cls, rows.compile_framer)

    @classmethod
    def decode(cls, data: Buffer, version: int, offset: int = 0) -> Self:
        """Decode `data[offset:]`, which the message must fill to the last byte; raises ProtocolError."""
        size = len(data)
        try:
            message, end = cls._decoders[version](data, offset, size)
        except BAD_BYTES as error:
            raise malformed(cls.__name__, version, error) from error
        if end != size:
            raise left_over(cls.__name__, version, end, size)
        return cast(Self, message)

    @classmethod
    def decode_from(cls, data: Buffer, offset: int, version: int) -> tuple[Self, int]:
        """Decode what a client has sent, at `offset`; returns the message and where it ends.

        Raises ProtocolError, which is a TooManyEntriesError beyond the limit of `codec.bounded`.
        """
        size = len(data)
        try:
            return (cls._decoders if size <= MAX_ENTRIES else cls._bounded_decoders)[version](data, offset, size)
        except BAD_BYTES as error:
            raise malformed(cls.__name__, version, error) from error

    def encode(self, version: int) -> bytes:
        """The whole message as bytes; file ranges are read, not released. Raises ProtocolError for a value that has no
        encoding in `version`."""
        parts: list[Any] = []
        marks: list[int] = []
        self.encode_into(parts, marks, version)
        return joined(parts, marks) if marks else b"".join(parts)

    def encode_into(self, parts: list[Any], marks: list[int], version: int) -> None:
        """Append pieces to `parts`, and to `marks` the indexes of those that hold records."""
        try:
            self._encoders[version](self, parts, marks)
        except BAD_VALUES as error:
            raise unencodable(type(self).__name__, version, explain(self, version) or error) from error


class Request(Message):
    """What a client, or another broker, asks."""


class Response(Message):
    """The answer to a request of the same key and version."""


class StoredPayload(Message):
    """The key or value of a record that brokers or clients store: an int16 version comes first."""

    _whole_rows: ClassVar[Mapping[int, rows.Decoder]]

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        cls._whole_rows = _ByVersion(cls, partial(rows.compile_decoder, is_whole=True))

    def encode_versioned(self, version: int | None = None) -> bytes:
        """Version prefix and body; the newest version unless one is named."""
        number = self.MAX_VERSION if version is None else version
        return number.to_bytes(2, "big", signed=True) + self.encode(number)

    @classmethod
    def decode_versioned(cls, data: Buffer) -> Self:
        """Read the prefix, then the body in that version. Raises ProtocolError, also for an unknown version."""
        return cls.decode(data, payload_version(data), 2)

    @classmethod
    def row_of_versioned(cls, data: Buffer) -> rows.Row:
        """`decode_versioned` as a flat row."""
        return cls._whole_rows[payload_version(data)](data, 2, sys.maxsize)


def payload_version(data: Buffer) -> int:
    """The version in front of a stored payload; keys of different types differ by it."""
    try:
        version: int = _VERSION(data)[0]
    except struct.error:
        raise ProtocolError(f"a stored payload of {len(data)} bytes has no version") from None
    return version
