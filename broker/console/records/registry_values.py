"""Keys and values decoded with the schemas of a registry, for one page of records."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from odradek.broker.console.records.budget import DECODED_BYTES
from odradek.broker.console.records.values import AUTO, Decoder, as_json
from odradek.broker.console.schemas.reasons import Owners, UnknownSchema
from odradek.client.filters.record_filter import NotSearchable
from odradek.client.filters.shown_json import shows
from odradek.schemas.framing import NOT_FRAMED, FrameError, is_framed, schema_id
from odradek.schemas.identity import Guid, Headers, framed, head, schema_header

if TYPE_CHECKING:
    from odradek.broker.console.schemas.worker import SchemaWorker
    from odradek.schemas.values import Decoded

REGISTRY = "registry"
_LONG_BYTES = 8
_NUMBERS_BYTES = 16
"""A value up to this size may be one or two binary numbers, or a UUID."""
_FOREIGN = "their schema is not of this topic; to use it, choose Schema registry under Filters and formats"


class RegistryLookups:
    """The worker's results for the keys and values of one fetch at a time.

    `owners` looks up the subjects of frames. `topic` is the one that has the data. `is_restricted` means that the user
    needs a permission for each schema, so nothing is decoded without its `owners`.
    """

    def __init__(
        self,
        worker: SchemaWorker,
        owners: Callable[[Sequence[bytes]], list[Owners]] | None = None,
        topic: str = "",
        *,
        is_restricted: bool = True,
    ) -> None:
        self._worker = worker
        self._look_up = owners or (lambda frames: [Owners()] * len(frames))
        self._topic = topic
        self._is_restricted = is_restricted
        self._owners: dict[bytes, Owners] = {}
        self._prepared: dict[bytes, Decoded | str] = {}
        self._unknown: dict[bytes, UnknownSchema] = {}
        """By frame, so that a search asks the registry once for each id."""
        self._last: tuple[bytes, Decoded | str] | None = None
        self.failure: str | None = None
        """The first reason why data that was shown or searched could not be decoded."""

    def prepare(self, datas: Iterable[bytes]) -> None:
        """Decode in one call, which has one time limit and asks a failing registry once for each schema."""
        unique = list(dict.fromkeys(datas))
        self._prepared = dict(zip(unique, self._decode(unique), strict=True))
        self._owners_of([data for data, found in self._prepared.items() if _is_doubtful(data, found)])

    def _owners_of(self, datas: Sequence[bytes]) -> list[Owners]:
        if frames := sorted(set(map(head, datas)) - self._owners.keys()):
            self._owners.update(zip(frames, self._look_up(frames), strict=True))
        return [self._owners[head(data)] for data in datas]

    def _decode(self, datas: Sequence[bytes]) -> list[Decoded | str]:
        if not self._is_restricted:
            return self._worker.decode_many(datas)
        reasons = [each.refusal for each in self._owners_of(datas)]
        decoded = iter(self._worker.decode_many([data for data, no in zip(datas, reasons, strict=True) if no is None]))
        return [next(decoded) if reason is None else reason for reason in reasons]

    def result(self, data: bytes, *, guessed_part: str | None = None) -> Decoded | str | None:
        """The decoded data, or the reason for the failure.

        With `guessed_part`, which is "key" or "value", only the data's first bytes suggest a schema, as those of many
        binary numbers do. The result is then None unless that schema is registered for this part of the topic, or
        decodes a value that is too long for numbers, as in a copy or a dead-letter topic.
        """
        found = self._unknown.get(head(data)) or self._prepared.get(data)
        if found is None:
            if self._last is None or self._last[0] != data:
                self._last = data, self._decode([data])[0]
            found = self._last[1]
        if isinstance(found, UnknownSchema):
            self._unknown[head(data)] = found
            if guessed_part:
                return None
        elif guessed_part == "key" or (guessed_part and _is_doubtful(data, found)):
            (owners,) = self._owners_of([data])
            if owners.is_foreign(self._topic, guessed_part):
                if len(data) != _LONG_BYTES:  # a number needs no explanation
                    self.failure = self.failure or _FOREIGN
                return None
            if not isinstance(found, str):
                found = owners.refusal or found
        if isinstance(found, str) and self.failure is None:
            self.failure = found
        return found


class RegistryDecoder(Decoder):
    """Decodes framed data by its schema, and treats the rest as the format `auto` does.

    `is_explicit` means that the user chose the registry, so data without a frame or with an unknown id is reported as
    a problem.
    """

    def __init__(
        self, lookups: RegistryLookups, *, is_explicit: bool, part: str = "value", headers: Headers = ()
    ) -> None:
        super().__init__(AUTO)
        self._lookups = lookups
        self._is_explicit = is_explicit
        self._record_part = part
        self._headers = headers

    def with_headers(self, headers: Sequence[tuple[str, bytes | None]]) -> Decoder:
        if schema_header(headers, self._record_part) is None:
            return self
        return RegistryDecoder(self._lookups, is_explicit=True, part=self._record_part, headers=headers)

    def framed(self, data: bytes) -> bytes:
        return framed(data, self._headers, self._record_part)

    def needs_schema(self, data: bytes) -> bool:
        if self._is_explicit:
            try:
                return bool(head(self.framed(data)))
            except FrameError:
                return False
        # Registries count ids from 1, and every small big-endian long looks like a frame with id 0.
        return is_framed(data) and schema_id(data) != 0

    def contains(self, data: bytes, text: str) -> bool:
        found = self._result(data)
        if found is None or isinstance(found, str):
            if super().contains(data, text):
                return True
            self._require_no_schema(data, found)
            return False
        whole = _text(found, self.framed(data))
        return shows(whole, text) if len(whole) <= DECODED_BYTES else text in whole

    def json_text(self, data: bytes) -> str | None:
        found = self._result(data)
        if found is None or isinstance(found, str):
            self._require_no_schema(data, found)
            return super().json_text(data)
        text = _text(found, self.framed(data))
        return text if len(text) <= DECODED_BYTES else None

    def part(self, data: bytes, limit: int) -> dict[str, Any]:
        found = self._result(data)
        if found is None:
            return super().part(data, limit)
        if isinstance(found, str):
            return {**super().part(data, limit), "problem": found}
        part = self._part(found.kind.lower(), _text(found, self.framed(data)), len(data), limit)
        return {**part, "schema_id": str(found.schema_id) if isinstance(found.schema_id, Guid) else found.schema_id}

    def _require_no_schema(self, data: bytes, failure: str | None) -> None:
        """Raise `NotSearchable` for undecoded data that names a schema: its bytes do not show what it holds."""
        if failure is not None and self.needs_schema(data):
            raise NotSearchable

    def _result(self, data: bytes) -> Decoded | str | None:
        try:
            whole = self.framed(data)
        except FrameError as error:
            return str(error)
        if self.needs_schema(data):
            return self._lookups.result(whole, guessed_part=None if self._is_explicit else self._record_part)
        return NOT_FRAMED if self._is_explicit else None


def _is_doubtful(data: bytes, found: Decoded | str) -> bool:
    """Whether the data may name a registered schema by chance, because it is short or could not be decoded."""
    return not isinstance(found, UnknownSchema) and (isinstance(found, str) or len(data) <= _NUMBERS_BYTES)


def _text(found: Decoded, data: bytes) -> str:
    """Return the text to show for decoded data.

    Data with a JSON Schema is shown as it was written: parsing rounds decimals and drops duplicate keys.
    """
    if found.kind != "JSON":
        return as_json(found.value)
    return data[len(head(data)) :].decode("utf-8", "replace")
