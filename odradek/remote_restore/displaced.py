"""Chooses which of a partition's displaced records a restore copies."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.client.errors import CommandError
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load_displaced
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import Place, writer_epoch


@dataclass(frozen=True)
class Displaced:
    """The displaced records that the user asks for. None matches any value.

    The epoch alone does not always name them, because one leader can displace both a beginning and an end.
    """

    by_epoch: int | None = None
    from_offset: int | None = None

    def __str__(self) -> str:
        by = "" if self.by_epoch is None else f" by leader epoch {self.by_epoch}"
        return f"displaced{by}" + ("" if self.from_offset is None else f" from offset {self.from_offset}")

    def find(self, store: Store, place: Place) -> Manifest | None:
        """The partition's matching segments. Raises StoreError, and CommandError if several ranges match."""
        # A leader that repeats a failed attempt lists the same range again, and the later list counts.
        lists = sorted(load_displaced(store, place).items(), key=lambda item: item[1].written_ms)
        ranges = {(writer_epoch(name) or 0, each.log_start_offset): each for name, each in lists}
        matching = {
            (epoch, start): each
            for (epoch, start), each in sorted(ranges.items())
            if self.by_epoch in (None, epoch) and self.from_offset in (None, start)
        }
        if len(matching) > 1:
            choices = "; ".join(
                f"--displaced-by {epoch} --displaced-from {start} (offsets {start} to {each.end_offset - 1})"
                for (epoch, start), each in matching.items()
            )
            raise CommandError(f"records of {place} were displaced several times; add one of: {choices}")
        return next(iter(matching.values()), None)
