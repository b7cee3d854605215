"""DescribeLogDirs (key 35, versions 0 to 5): sizes and replicas of log directories.

The fields with tags from 10000 on are Odradek's. Kafka skips the request's, and a response has its own only on request.
"""

from __future__ import annotations

from odradek.network.protocol.fields import array, boolean, int16, int32, int64, string
from odradek.network.protocol.message import Request, Response, Struct


class DescribableLogDirTopic(Struct):
    topic: str = string()
    partitions: list[int] = array(int32)


class SetAsideFile(Struct):
    topic: str = string()
    partition: int = int32()
    path: str = string()
    size: int = int64()


class DescribeLogDirsRequest(Request, key=35, versions=(0, 5), flexible=2):
    topics: list[DescribableLogDirTopic] | None = array(DescribableLogDirTopic, nullable="0+")
    include_tiers: bool = boolean("2+", ignorable=True, tag=10000)
    include_damage: bool = boolean("2+", ignorable=True, tag=10020)
    start_scrub: bool = boolean("2+", ignorable=True, tag=10021)
    remove_set_aside: list[SetAsideFile] = array(SetAsideFile, "2+", ignorable=True, tag=10040)
    include_file_systems: bool = boolean("2+", ignorable=True, tag=10050)


class DescribeLogDirsPartition(Struct):
    partition_index: int = int32()
    partition_size: int = int64()
    offset_lag: int = int64()
    is_future_key: bool = boolean()
    remote_size: int = int64("2+", default=-1, ignorable=True, tag=10000)
    upload_lag: int = int64("2+", default=-1, ignorable=True, tag=10001)
    upload_lag_ms: int = int64("2+", default=-1, ignorable=True, tag=10010)


class DescribeLogDirsTopic(Struct):
    name: str = string()
    partitions: list[DescribeLogDirsPartition] = array(DescribeLogDirsPartition)


class DescribeLogDirsResult(Struct):
    error_code: int = int16()
    log_dir: str = string()
    topics: list[DescribeLogDirsTopic] = array(DescribeLogDirsTopic)
    total_bytes: int = int64("4+", default=-1, ignorable=True)
    usable_bytes: int = int64("4+", default=-1, ignorable=True)
    is_cordoned: bool = boolean("5+", ignorable=True)
    file_system: str = string("2+", ignorable=True, tag=10050)
    deleting_bytes: int = int64("2+", ignorable=True, tag=10051)
    reserved_bytes: int = int64("2+", ignorable=True, tag=10060)
    resumes_at_bytes: int = int64("2+", ignorable=True, tag=10061)
    """The free space that a full directory needs; 0 unless it is full."""
    total_inodes: int = int64("2+", ignorable=True, tag=10070)
    """0 if the file system has no limit."""
    usable_inodes: int = int64("2+", ignorable=True, tag=10071)


class DamagedRange(Struct):
    topic: str = string()
    partition: int = int32()
    first_offset: int = int64()
    last_offset: int = int64()
    reason: str = string()


class UncheckedSegment(Struct):
    topic: str = string()
    partition: int = int32()
    base_offset: int = int64()
    reason: str = string()


class DescribeLogDirsResponse(Response, key=35, versions=(0, 5), flexible=2):
    throttle_time_ms: int = int32()
    error_code: int = int16("3+", ignorable=True)
    results: list[DescribeLogDirsResult] = array(DescribeLogDirsResult)
    remote_store: str = string("2+", ignorable=True, tag=10000)
    remote_problem: str = string("2+", ignorable=True, tag=10010)
    damage: list[DamagedRange] = array(DamagedRange, "2+", ignorable=True, tag=10020)
    scrub_age_ms: int = int64("2+", default=-1, ignorable=True, tag=10021)
    scrub_pending: int = int32("2+", ignorable=True, tag=10022)
    scrub_unchecked: list[UncheckedSegment] = array(UncheckedSegment, "2+", ignorable=True, tag=10030)
    scrub_started_ms: int = int64("2+", default=-1, ignorable=True, tag=10031)
    scrub_has_completed: bool = boolean("2+", ignorable=True, tag=10032)
    set_aside: list[SetAsideFile] = array(SetAsideFile, "2+", ignorable=True, tag=10040)
