"""Indexes and the small files of a log directory. A line of keys to look up precedes the bytes of an index."""

import struct
import tempfile
from contextlib import contextmanager
from pathlib import Path

from odradek.log.files.meta_properties import META_PROPERTIES, read_meta_properties
from odradek.log.files.names import parse_dir_name
from odradek.log.files.partition_metadata import PARTITION_METADATA, PartitionMetadataFile
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT, leader_epoch_checkpoint
from odradek.log.segments.offset_index import OffsetIndex
from odradek.log.segments.time_index import TimeIndex
from odradek.log.segments.txn_index import TransactionIndex
from odradek.network.protocol import uuids

BASE_OFFSET = 1000
_NOISE = ["\r\n", *"\t -+_:=\0\u00b2", "9" * 30]


@contextmanager
def written(name, data):
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, name)
        path.write_bytes(data)
        yield path


def _probes(draw, span):
    return b" ".join(b"%d" % (BASE_OFFSET + draw.randint(-2, span + 9)) for _ in range(8)) + b"\n"


def _split(data):
    line, _, body = data.partition(b"\n")
    return map(int, line.split()), body


def _index(draw, layout, first):
    """Keys are sorted, or a binary search has no defined result. 1,500 entries exceed the 8 KiB searched first."""
    count = draw.pick(0, 1, 2, 3, 9, 1500)
    keys = sorted({draw.number(first + 3 * n) for n in range(count)})
    entries = [(key, draw.number(5 * n + 5)) for n, key in enumerate(keys)]
    body = b"".join(struct.pack(layout, *each) for each in entries if max(map(abs, each)) < 2**31)
    return _probes(draw, 3 * count) + body + bytes(draw.pick(1, 7, 24) if draw.wrong() else 0)


def offset_index(draw):
    return _index(draw, ">ii", 1)


def time_index(draw):
    return _index(draw, ">qi", BASE_OFFSET)


def _read_index(kind, data, *log_size):
    probes, body = _split(data)
    with written("index", body) as path:
        index = kind(str(path), BASE_OFFSET, 8192)
        try:
            index.check(*log_size)
            return [index.entries, index.last_entry().offset, *map(index.lookup, probes)]
        finally:
            index.close_handles()


def read_offset_index(data):
    return _read_index(OffsetIndex, data, 2**31)


def read_time_index(data):
    return _read_index(TimeIndex, data)


def transaction_index(draw):
    body = b""
    for last in range(BASE_OFFSET, BASE_OFFSET + draw.randrange(20), 4):
        fields = (7, last - draw.randrange(9), last, last + 1 - draw.randrange(9))
        body += draw.fixed(0, 2) + b"".join(draw.fixed(each, 8) for each in fields)
    return _probes(draw, 12) + draw.damaged(body)


def read_transaction_index(data):
    probes, body = _split(data)
    with written("txnindex", body) as path:
        index = TransactionIndex(path, BASE_OFFSET)
        index.check()
        searches = [index.collect(probe, probe + 5) for probe in probes]
    # A last stable offset counts only up to the marker. Kafka's search gets a file in which it is limited likewise.
    return [([(*txn[:3], min(txn[3], txn.last_offset + 1)) for txn in found], is_last) for found, is_last in searches]


def leader_epochs(draw):
    count = draw.randrange(4)
    lines = "".join(f"|{draw.number(epoch)}| |{draw.number(50 * epoch)}|\n" for epoch in range(count))
    return draw.sentence(f"0|\n|{draw.number(count)}|\n{lines}".split("|"), _NOISE)


def read_leader_epochs(data):
    with written(LEADER_EPOCH_CHECKPOINT, data) as path:
        return leader_epoch_checkpoint(path.parent).read()


def partition_metadata(draw):
    topic_id = uuids.to_text(bytes(16) if draw.wrong() else draw.randbytes(16))
    return draw.sentence(f"version|:| |{draw.number(0)}|\n|topic_id|:| |{topic_id}|".split("|"), _NOISE)


def read_partition_metadata(data):
    with written(PARTITION_METADATA, data) as path:
        return uuids.to_text(PartitionMetadataFile(path.parent).read())


def meta_properties(draw):
    text = f"#|date|\n|version|=|{draw.number(0)}|\n|broker.id|=|{draw.number(draw.randrange(9))}|\n|cluster.id|=|x|\n"
    return draw.sentence(text.split("|"), _NOISE)


def read_meta(data):
    with written(META_PROPERTIES, data) as path:
        found = read_meta_properties(path.parent)
    return found.cluster_id, found.broker_id


def directory_name(draw):
    suffix = draw.pick([], [".", draw.randbytes(16).hex(), draw.pick("-delete", "-future", "-stray")])
    tokens = [draw.pick("a", "a.b", "a-1", "a-1.b-delete"), "-", str(draw.number(3)), *suffix]
    return draw.sentence(tokens, [*" .-+_1", "-delete"])


def read_directory_name(data):
    return tuple(parse_dir_name(data.decode())[0])
