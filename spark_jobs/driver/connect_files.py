"""File operations under Spark Connect, where the client has no JVM and may not see the server's disks.

Each operation runs as a Spark task on the server, with PyArrow's file systems.
"""

from __future__ import annotations

import builtins
import json
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

import click

_S3_SETTINGS = {
    "endpoint": "endpoint_override",
    "endpoint.region": "region",
    "access.key": "access_key",
    "secret.key": "secret_key",
    "session.token": "session_token",
}


class ConnectFiles:
    """The methods of `Files`, for a local, S3 or HDFS path on a Spark Connect server."""

    def __init__(self, spark: Any, base: str) -> None:
        scheme = urlsplit(base).scheme
        if scheme not in ("file", "s3a", "s3", "hdfs") and not base.startswith("/"):
            raise click.ClickException(
                f"{base}: Spark Connect needs an absolute path on the server, or an s3a:// or hdfs:// URL"
            )
        self._spark = spark
        self.uri = base
        found = {name: spark.conf.get(f"spark.hadoop.fs.s3a.{key}", None) for key, name in _S3_SETTINGS.items()}
        self._s3 = {name: value for name, value in found.items() if value}

    def exists(self, name: str) -> bool:
        """Whether a file or directory exists."""
        return bool(self._call("exists", name))

    def list(self, name: str, suffix: str = "") -> builtins.list[tuple[str, int]]:
        """All files below a directory, sorted, with names relative to the base and sizes."""
        return [(each, size) for each, size in self._call("list", name) if each.endswith(suffix)]

    def children(self, name: str) -> builtins.list[str]:
        """The sorted names of a directory's entries."""
        return list(self._call("children", name))

    def move(self, source: str, target: str) -> None:
        """Rename a file and create the target's directory."""
        self._call("move", source, target)

    def delete(self, name: str) -> None:
        """Delete a file or a directory tree, if it exists."""
        self._call("change", [], [name])

    def change(self, moves: Sequence[Sequence[str]], deletions: Sequence[str]) -> None:
        """Move the files that still exist, then delete others."""
        self._call("change", moves, deletions)

    def write(self, name: str, text: str) -> None:
        """Write a file atomically."""
        self._call("write", name, text)

    def read(self, name: str) -> str:
        """The text of a small file."""
        return str(self._call("read", name))

    def _call(self, method: str, *arguments: Any) -> Any:
        base, s3 = self.uri, self._s3

        def task(batches: Iterator[Any]) -> Iterator[Any]:
            import pyarrow as pa

            for _ in batches:
                result = getattr(_ServerFiles(base, s3), method)(*arguments)
                yield pa.RecordBatch.from_pydict({"result": [json.dumps(result)]})

        (row,) = self._spark.range(0, 1, 1, 1).mapInArrow(task, "result string").collect()
        return json.loads(row[0])


class _ServerFiles:
    """The operations as the task runs them."""

    def __init__(self, base: str, s3: Mapping[str, str]) -> None:
        from pyarrow import fs

        scheme, _, rest = base.partition(":")
        if scheme in ("s3a", "s3"):
            self._fs, root = fs.S3FileSystem(**s3), rest.lstrip("/")
        elif scheme == "hdfs":
            self._fs, root = fs.FileSystem.from_uri(base)
        else:
            self._fs, root = fs.LocalFileSystem(), "/" + (rest if scheme == "file" else base).lstrip("/")
        self._root: str = posixpath.normpath(root)

    def exists(self, name: str) -> bool:
        return bool(self._fs.get_file_info(self._path(name)).type.name != "NotFound")

    def list(self, name: str) -> builtins.list[tuple[str, int]]:
        info = self._fs.get_file_info(self._path(name))
        entries = [info] if info.is_file else self._entries(name, recursive=True)
        return sorted((each.path[len(self._root) :].lstrip("/"), each.size) for each in entries if each.is_file)

    def children(self, name: str) -> builtins.list[str]:
        return sorted(each.base_name for each in self._entries(name, recursive=False))

    def move(self, source: str, target: str) -> None:
        self._fs.create_dir(posixpath.dirname(self._path(target)))
        self._delete(_checksum_file(target))
        self._fs.move(self._path(source), self._path(target))
        self._delete(_checksum_file(source))

    def change(self, moves: Sequence[Sequence[str]], deletions: Sequence[str]) -> None:
        for source, target in moves:
            if self.exists(source):
                self.move(source, target)
        for name in deletions:
            self._delete(name)
            self._delete(_checksum_file(name))

    def write(self, name: str, text: str) -> None:
        self._fs.create_dir(posixpath.dirname(self._path(name)))
        with self._fs.open_output_stream(self._path(f"{name}.partial"), compression=None) as out:
            out.write(text.encode())
        self.move(f"{name}.partial", name)

    def read(self, name: str) -> str:
        with self._fs.open_input_stream(self._path(name), compression=None) as stream:
            return str(stream.read().decode())

    def _path(self, name: str) -> str:
        return posixpath.join(self._root, name) if name else self._root

    def _entries(self, name: str, *, recursive: bool) -> builtins.list[Any]:
        from pyarrow.fs import FileSelector

        found = self._fs.get_file_info(FileSelector(self._path(name), allow_not_found=True, recursive=recursive))
        return [each for each in found if not (each.base_name.startswith(".") and each.base_name.endswith(".crc"))]

    def _delete(self, name: str) -> None:
        kind = self._fs.get_file_info(self._path(name)).type.name
        if kind == "File":
            self._fs.delete_file(self._path(name))
        elif kind == "Directory":
            self._fs.delete_dir(self._path(name))


def _checksum_file(name: str) -> str:
    """Return the name of a file's `.crc` file.

    Hadoop's local file system keeps one beside each file, and rejects a file that a stale one does not match.
    """
    directory, file = posixpath.split(name)
    return posixpath.join(directory, f".{file}.crc")
