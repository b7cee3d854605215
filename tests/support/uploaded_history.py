"""Seeded partition histories with transactions, written to a store without a broker."""

import random
from dataclasses import dataclass, field, replace

from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.producer_replay import replayed
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder, ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.remote.batches import NO_PRODUCERS, batches_in
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load, save, save_displaced
from odradek.log.remote.store.layout import DISPLACED, Place, new_name
from odradek.log.remote.upload import Upload
from odradek.log.segments.txn_index import AbortedTxn
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import SystemChance

PLACE = Place("old-cluster", "t", bytes(range(16)), 0)
FIRST_TIMESTAMP = 1_700_000_000_000
SEGMENT_BATCHES, PART_BATCHES = 7, 3


@dataclass
class History:
    """`batches` are (base offset, end offset, bytes), and `records` are (offset, timestamp, value)."""

    batches: list = field(default_factory=list)
    records: list = field(default_factory=list)
    aborted: list = field(default_factory=list)
    epochs: list = field(default_factory=list)
    committed_at: dict = field(default_factory=dict)
    """By offset of a record that is not aborted: the offset of its commit marker, or its own."""
    open_from: dict = field(default_factory=dict)
    """By producer: the offsets of its open transaction."""

    @property
    def end(self):
        return self.batches[-1][1] if self.batches else 0

    @property
    def stable_offset(self):
        return min((offsets[0] for offsets in self.open_from.values()), default=self.end)

    def rows(self, start, end, read_committed=False):
        return [
            (offset, value)
            for offset, _, value in self.records
            if start <= offset < end and (not read_committed or offset in self.committed_at)
        ]

    def grow(self, seed, batches, epoch=0):
        draw = random.Random(seed)
        if not self.epochs or self.epochs[-1].epoch != epoch:
            self.epochs.append(EpochEntry(epoch, self.end))
        for _ in range(batches):
            producer = draw.choice([-1, 0, 1, 2])
            if producer in self.open_from and draw.random() < 0.4:
                self.end_transaction(producer, commit=draw.random() < 0.5)
            else:
                self.append(producer, [f"{seed}-{draw.random()}".encode() for _ in range(draw.randint(1, 4))], draw)
        return self

    def append(self, producer, values, draw=None):
        base = self.end
        builder = BatchBuilder(
            base_offset=base,
            codec=draw.choice([Codec.NONE, Codec.GZIP]) if draw else Codec.NONE,
            partition_leader_epoch=self.epochs[-1].epoch,
            **({} if producer < 0 else {"producer_id": producer, "producer_epoch": 0, "base_sequence": 0}),
            transactional=producer >= 0,
        )
        for offset, value in enumerate(values, base):
            timestamp = FIRST_TIMESTAMP + 10 * offset + (draw.randint(0, 25) if draw else 0)
            builder.append(timestamp, None, value)
            self.records.append((offset, timestamp, value))
            if producer < 0:
                self.committed_at[offset] = offset
            else:
                self.open_from.setdefault(producer, []).append(offset)
        self.batches.append((base, base + len(values), bytes(builder.build())))

    def end_transaction(self, producer, commit):
        offset, offsets = self.end, self.open_from.pop(producer)
        marker = EndTxnMarker(ControlType.COMMIT if commit else ControlType.ABORT, 0)
        data = build_end_txn_marker(
            producer, 0, marker, FIRST_TIMESTAMP, base_offset=offset, partition_leader_epoch=self.epochs[-1].epoch
        )
        self.batches.append((offset, offset + 1, bytes(data)))
        if commit:
            self.committed_at |= dict.fromkeys(offsets, offset)
        else:
            self.aborted.append(AbortedTxn(producer, offsets[0], offset, self.stable_offset))

    def upload(self, store, place=PLACE, batches=None, **fields):
        """Upload the first `batches` batches, and return the manifest, which also has the given fields."""
        manifest, snapshot, chance = Manifest(), NO_PRODUCERS, SystemChance()
        uploaded = self.batches[:batches]
        for first in range(0, len(uploaded), SEGMENT_BATCHES):
            some = uploaded[first : first + SEGMENT_BATCHES]
            upload = Upload(store, place, some[0][0], 0, chance)
            for part in range(0, len(some), PART_BATCHES):
                upload.add(b"".join(data for _, _, data in some[part : part + PART_BATCHES]))
            written = (batch for _, _, data in some for _, batch in batches_in(data))
            snapshot = replayed(TopicPartition(place.topic, 0), decode_snapshot(snapshot), written)
            segment = upload.finish(some[-1][1], self.aborted, snapshot, FIRST_TIMESTAMP)
            manifest = manifest.with_segment(segment, self.epochs)
        epoch = self.epochs[-1].epoch if self.epochs else 0
        fields = {"leader_epoch": epoch, "high_watermark": self.end, "written_ms": FIRST_TIMESTAMP, **fields}
        return save(store, place, replace(manifest, **fields), None, chance).manifest


def change_manifest(store, place, change):
    """Commit `change(manifest)`, then delete the segments that it has dropped, as a leader does."""
    before, version = load(store, place)
    after = save(store, place, replace(change(before), revision=before.revision + 1), version, SystemChance()).manifest
    for segment in set(before.segments) - set(after.segments):
        store.delete(list(store.keys(place.key(segment.name))))
    return after


def expire(store, place, offset):
    return change_manifest(store, place, lambda manifest: manifest.starting_at(offset))


def displace(store, place, epoch, manifest):
    """Store a list of segments that the leader of this epoch has displaced."""
    save_displaced(store, place, new_name(DISPLACED, epoch, SystemChance()), manifest)
