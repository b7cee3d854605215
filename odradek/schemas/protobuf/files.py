"""The file descriptors of a Protobuf schema and of everything it imports.

The schema and each of its references is either source text, which protoc compiles, or a descriptor in base64.
"""

from __future__ import annotations

import base64
import contextlib
import os
import re
import tempfile
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from odradek.schemas.errors import MissingPackageError, UnsupportedSchemaError, missing
from odradek.schemas.protobuf.dialect import imports_of, reduced, respelled
from odradek.schemas.protobuf.imports import built_in
from odradek.schemas.registry.client import Schema

MAIN = "odradek_main.proto"
_BASE64 = re.compile(r"[A-Za-z0-9+/]+={0,2}")
_DIAGNOSTIC = re.compile(r"(?:[^:]*/sources/)?(?P<file>[^:\s]+)(?::(?P<line>\d+):(?P<column>\d+))?: (?P<text>.+)")
_MAX_OUTPUT, _MAX_ERROR = 1024 * 1024, 300
_REDIRECTION = threading.Lock()


def is_descriptor(text: str) -> bool:
    """Whether it is a FileDescriptorProto in base64, which Confluent's serializers for Python and Go register."""
    return _BASE64.fullmatch(text) is not None


def files_of(schema: Schema) -> Iterable[Any]:
    """FileDescriptorProtos, each after those it imports; the schema's own is MAIN. Raises UnsupportedSchemaError."""
    return read_files(schema)[0]


def read_files(schema: Schema) -> tuple[Iterable[Any], bool]:
    """The files, and whether they hold all that the texts say. Text that protoc refuses is tried again rewritten."""
    texts = {**dict(schema.references), MAIN: schema.text}
    sources = {name: text for name, text in texts.items() if not is_descriptor(text)}

    def is_known(name: str) -> bool:
        return name in texts or built_in(name) is not None

    def unknown(candidates: dict[str, str]) -> list[str]:
        return [name for text in candidates.values() for name in imports_of(text) if not is_known(name)]

    def attempts() -> Iterator[tuple[dict[str, str], bool]]:
        yield sources, True
        for rooted in (False, True):
            yield {name: respelled(text, rooted=rooted) for name, text in sources.items()}, True
        # Confluent finds a type in any reference, also in one that is not imported.
        more = {MAIN: [name for name, _ in schema.references]}
        yield {name: reduced(text, is_known, more.get(name, [])) for name, text in sources.items()}, False

    tried, failure = [], UnsupportedSchemaError()
    for attempt, is_whole in attempts():
        # protoc must never search for an import: it adds folders of its own to the include path.
        if attempt not in tried and not unknown(attempt):
            tried.append(attempt)
            try:
                return _compiled(schema, texts | attempt), is_whole
            except MissingPackageError:
                raise
            except UnsupportedSchemaError as error:
                failure = error
    if names := unknown(sources):
        raise _without_reference(schema, names[0])
    raise failure


def _without_reference(schema: Schema, name: str) -> UnsupportedSchemaError:
    return UnsupportedSchemaError(f"schema {schema.id} imports {name}, but has no schema reference with that name")


def _compiled(schema: Schema, texts: dict[str, str]) -> Iterable[Any]:
    sources = {name: text for name, text in texts.items() if not is_descriptor(text)}
    compiled: dict[str, Any] = {}
    seen: set[str] = set()

    def add(name: str) -> None:
        if name in seen:
            return
        if name in sources:
            seen.add(name)
            for each in imports_of(sources[name]):
                add(each)
            return
        file = _parsed(schema, name, texts[name]) if name in texts else built_in(name)
        if file is None:
            raise _without_reference(schema, name)
        seen.add(name)
        for each in file.dependency:
            add(each)
        compiled[name] = file

    for name in texts:
        add(name)
    return _by_protoc(schema, sources, compiled.values()) if sources else compiled.values()


def _parsed(schema: Schema, name: str, text: str) -> Any:
    from google.protobuf import descriptor_pb2, message

    try:
        file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(text))
    except (ValueError, message.DecodeError) as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is not a valid Protobuf file: {error}") from None
    file.name = name
    return file


def _by_protoc(schema: Schema, sources: dict[str, str], compiled: Iterable[Any]) -> Iterable[Any]:
    try:
        from google.protobuf import descriptor_pb2
        from grpc_tools import protoc
    except ImportError:
        raise missing("grpcio-tools") from None
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder).resolve() / "sources"
        for name, text in sources.items():
            place = (root / name).resolve()
            if not place.is_relative_to(root):
                raise UnsupportedSchemaError(f"schema {schema.id} refers to {name}, which is outside its folder")
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_text(text, encoding="utf-8")
        given, target = root.with_name("given.bin"), root.with_name("set.bin")
        given.write_bytes(descriptor_pb2.FileDescriptorSet(file=compiled).SerializeToString())
        known = Path(protoc.__file__).parent / "_proto"
        inputs = [f"-I{root}", f"-I{known}", f"--descriptor_set_in={given}"]
        with _standard_error() as lines:
            status = protoc.main(["protoc", *inputs, "--include_imports", f"--descriptor_set_out={target}", MAIN])
        if status != 0:
            raise UnsupportedSchemaError(f"schema {schema.id} is not a valid Protobuf file: {_first_error(lines)}")
        files: Iterable[Any] = descriptor_pb2.FileDescriptorSet.FromString(target.read_bytes()).file
        return files


@contextlib.contextmanager
def _standard_error() -> Iterator[list[str]]:
    """The lines written to descriptor 2 during the block, complete after it. protoc has no other way to report."""
    lines: list[str] = []
    with _REDIRECTION, tempfile.TemporaryFile() as file:
        original = os.dup(2)
        try:
            os.dup2(file.fileno(), 2)
            yield lines
        finally:
            os.dup2(original, 2)
            os.close(original)
        file.seek(0)
        lines += file.read(_MAX_OUTPUT).decode(errors="replace").splitlines()


def _first_error(lines: list[str]) -> str:
    for line in lines:
        found = _DIAGNOSTIC.fullmatch(line)
        if found and found["file"] != "WARNING" and not found["text"].startswith("warning:"):
            name = "" if found["file"] == MAIN else found["file"]
            place = f"line {found['line']}, column {found['column']}" if found["line"] else ""
            return ": ".join(filter(None, (name, place, found["text"])))[:_MAX_ERROR]
    return "protoc rejects it"
