"""Paging and search over generated topics, and the time and the memory that a page takes."""

import random
import tracemalloc
from itertools import islice

import msgpack
import pytest

from odradek.broker.console.access import Problem
from odradek.broker.console.api import records as records_api
from odradek.broker.console.api.originals import Originals
from odradek.broker.console.question import Question
from odradek.broker.console.records import scan
from odradek.broker.console.records.budget import MIB, PAGE_BYTES, RECORD_BYTES, RECORD_HEADERS, Budget
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.old_formats import encode_wrapper
from odradek.log.records.record import Record
from tests import sized
from tests.support.record_bytes import encode_varlong
from tests.unit.broker.console.records.logs import Log, Topic, generated_log


def places(pages):
    return [(row["partition"], row["offset"]) for page in pages for row in page["records"]]


def log_of(values, codec=Codec.NONE, per_batch=1):
    log = Log()
    for start in range(0, len(values), per_batch):
        log.append(list(enumerate(values[start : start + per_batch], start)), codec)
    return log


@pytest.mark.parametrize("seed", sized.seeds(40))
def test_the_pages_hold_each_match_once_and_in_order(monkeypatch, seed):
    draw = random.Random(seed)
    times, partitions = draw.choice(["rising", "equal", "mixed"]), draw.choice([1, 2, 5, 12, 130])
    sizes = [0, 1, 2] if partitions > 100 else [0, 1, 3, 40 // partitions + 2]
    logs = [generated_log(draw, draw.choice(sizes), times) for _ in range(partitions)]
    topic = Topic(monkeypatch, logs, tick_ms=draw.choice([0, 0, 20, 200] if partitions < 100 else [0, 10]))
    monkeypatch.setattr(scan, "PARTITION_BYTES", draw.choice([300, 256 * 1024]))
    monkeypatch.setattr(scan, "_LEAST_BYTES", 100)
    monkeypatch.setattr(scan, "HELD_BYTES", draw.choice([500, MIB]))
    monkeypatch.setattr(records_api, "ANSWER_BYTES", draw.choice([3000, MIB]))
    search = draw.choice([{}, {}, {"text": ": 7}"}, {"field": "n = 7"}])
    question = {"limit": draw.choice([3, 17, 100] if search else [17, 100]), "committed": draw.randrange(2), **search}
    visible = [
        (time, n, offset, value)
        for n, log in enumerate(logs)
        for offset, time, value in log.visible(question["committed"])
    ]
    expected = [(n, offset) for _, n, offset, value in sorted(visible) if not search or b": 7}" in value]
    for start in ({"start": "end"}, {"start": "first"}, {"start": "time", "value": draw.randrange(1000, 2000)}):
        page = topic.page(**start, **question)
        pages = [*reversed([*topic.walk(page, "older", **question)]), page, *topic.walk(page, "newer", **question)]
        found = places(pages)
        assert sorted(found, key=lambda place: place[0]) == sorted(expected)
        assert times == "mixed" or found == expected
        assert sum(each["scanned"] for each in pages) == len(visible)
        assert all(len(each["records"]) <= question["limit"] and not each["problems"] for each in pages)
        outcomes = {(n, each[0]): each[3] for n, log in enumerate(logs) for each in log.records}
        for row in (row for each in pages for row in each["records"]):
            transaction = outcomes[row["partition"], row["offset"]] or {"outcome": None}
            is_stable = row["offset"] < logs[row["partition"]].limit(1)
            assert row["transaction"] in (transaction["outcome"], transaction["outcome"] if is_stable else "pending")


def test_a_search_stops_inside_a_fetch_that_is_slow_to_decode(monkeypatch):
    topic = Topic(monkeypatch, [log_of([b"\1"] * 1000, per_batch=1000)], tick_ms=records_api.SCAN_MS // 10)
    page = topic.page(start="first", text="absent", value_format="msgpack")
    assert (page["scanned"], page["cursors"], page["more"], page["full"]) == (22, {"0": 22}, True, False)


def test_a_wide_gap_before_a_large_batch_is_crossed_in_few_fetches(monkeypatch):
    log = log_of([b"old"])
    log.end = 2**40
    log.append([(1, bytes(900_000))])
    topic = Topic(monkeypatch, [log], tick_ms=records_api.SCAN_MS // 2)
    page = topic.page()
    assert places([page, *islice(topic.walk(page, "older"), 20)]) == [(0, 2**40), (0, 0)]
    # The width grows fourfold until a fetch reaches the old record. After that, each halving of the rest takes one
    # fetch that stops short at the large batch and one that crosses an empty half. The two records take one each.
    assert topic.fetches <= 40 // 2 + 2 * 40 + 2


def test_cursors_survive_a_silent_leader_and_new_partitions_start_at_their_first_record(monkeypatch):
    topic = Topic(monkeypatch, [log_of([b"a"] * 3), log_of([b"b"] * 3)])
    first = topic.page(start="first", limit=2)
    topic.offline = {1}
    second = topic.following(first, "newer")
    assert (places([second]), list(second["problems"])) == ([(0, 1), (0, 2)], ["1"])
    topic.offline = set()
    topic.logs.append(log_of([b"c"]))
    assert places([topic.following(second, "newer")]) == [(2, 0), (1, 1), (1, 2)]


@pytest.mark.parametrize(("old_id", "new_id", "count"), [(b"1" * 16, b"2" * 16, 9), (bytes(16), bytes(16), 2)])
def test_a_recreated_topic_is_read_from_its_start(monkeypatch, old_id, new_id, count):
    topic = Topic(monkeypatch, [log_of([b"old"] * 3)])
    topic.id = old_id
    page = topic.page()
    topic.id, topic.logs = new_id, [log_of([b"new"] * count)]
    page = topic.following(page, "newer")
    assert (page["recreated"], places([page])) == (True, [(0, offset) for offset in range(count)])


def test_a_page_starts_at_cursors(monkeypatch):
    topic = Topic(monkeypatch, [log_of([b"a", b"b", b"c"]), log_of([b"d"])])
    assert places([topic.page(start="cursors", cursors={"0": 1})]) == [(0, 1), (0, 2)]


def test_old_message_formats_are_read_in_both_directions(monkeypatch):
    log = Log()
    log.batches, log.end = [(4, encode_wrapper(1, [Record(n, n, None, b"v") for n in range(5)], Codec.GZIP))], 5
    topic = Topic(monkeypatch, [log])
    assert places([topic.page(limit=2), topic.page(start="offset", value=1, limit=2)]) == [(0, n) for n in (3, 4, 1, 2)]


def test_a_damaged_batch_is_reported_after_the_records_before_it(monkeypatch):
    log = log_of([b"a", b"b", b"c"], Codec.GZIP)
    log.batches[1] = 1, log.batches[1][1][:-12] + bytes(12)
    topic = Topic(monkeypatch, [log])
    for start, offset in (("first", 0), ("end", 2)):
        page = topic.page(start=start)
        assert (places([page]), page["more"]) == ([(0, offset)], False)
        assert page["problems"]["0"].startswith("the records at offset 1 cannot be read")


def peak_of(call):
    tracemalloc.start()
    try:
        return call(), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_a_batch_that_expands_to_63_mb_is_read_in_pieces(monkeypatch, codec):
    topic = Topic(monkeypatch, [log_of([bytes(900_000)] * 70, codec, 70)])
    for start, offsets in (("first", range(12)), ("end", range(58, 70))):
        page, peak = peak_of(lambda start=start: topic.page(start=start, limit=12, value_format="text"))
        assert places([page]) == [(0, offset) for offset in offsets]
        assert peak < 30_000_000


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.ZSTD])
def test_the_largest_records_stay_within_the_budget_of_a_page(monkeypatch, codec):
    topic = Topic(monkeypatch, [log_of([bytes(RECORD_BYTES - 20)] * 4, codec, 4)])
    export = Question({"topic": "t", "topic_id": topic.id.hex(), "records": [{"partition": 0, "offset": 2}]})
    for call in (
        lambda: topic.page(start="first")["records"],
        lambda: topic.page(value_format="msgpack")["records"],
        lambda: Originals(topic.clock, Budget(), None).export(None, export)["lines"],
    ):
        found, peak = peak_of(call)
        assert found
        assert peak < PAGE_BYTES


def test_records_beyond_the_limits_are_listed_and_counted_but_never_exported(monkeypatch):
    log = Log()
    headers = [("", None)] * (RECORD_HEADERS + 1)
    log.append([(0, bytes(RECORD_BYTES)), (1, b"x", headers), (2, b" " * 3 * MIB), (3, b"[1]")], Codec.ZSTD)
    topic = Topic(monkeypatch, [log])
    reasons = [row.get("unreadable", "")[-13:] for row in topic.page()["records"]]
    assert reasons == ["t most 16 MiB", "", "", ""]
    page = topic.page(field="[0]")
    assert (places([page]), page["scanned"], page["unsearched"]) == ([(0, 3)], 2, 2)
    for offset, reason in enumerate(["at most 16 MiB", "10,000 headers"]):
        export = Question({"topic": "t", "topic_id": topic.id.hex(), "records": [{"partition": 0, "offset": offset}]})
        with pytest.raises(Problem) as refusal:
            Originals(topic.clock, Budget(), None).export(None, export)
        assert refusal.value.text.endswith(reason)


@pytest.mark.parametrize("start", ["first", "end"])
def test_a_record_with_too_many_headers_is_shown_with_the_first_ones(monkeypatch, start):
    log = Log()
    log.append([(0, b"value", [("first", b"1"), *[("", None)] * 50_000, ("last", b"2")]), (1, b"next")], Codec.ZSTD)
    topic = Topic(monkeypatch, [log])
    for search in ({}, {"text": "value"}, {"header": "first=1"}):
        row = topic.page(start=start, **search)["records"][0]
        assert (row["value"]["text"], row["headers"][0][0], row["more_headers"]) == ("value", "first", 49_902)
    page = topic.page(start=start, header="last")
    assert (page["records"], page["unsearched"]) == ([], 1)


_LARGE = RECORD_BYTES - 100
_WIDE_TEXT = "\U0001f600" + "\0" * (_LARGE - 20) + "needle"


@pytest.mark.parametrize(
    ("form", "encode", "beginning"),
    [
        ("msgpack", lambda: msgpack.packb({"text": _WIDE_TEXT}), '{"text": "\U0001f600\\u0000'),
        ("msgpack", lambda: msgpack.packb([bytes(_LARGE), "needle"]), '[{"bytes": "0000'),
        ("avro", lambda: encode_varlong(len(data := _WIDE_TEXT.encode())) + data, '"\U0001f600\\u0000'),
    ],
    ids=["msgpack-text", "msgpack-bytes", "avro-text"],
)
def test_the_largest_values_are_decoded_and_searched_within_the_budget(monkeypatch, form, encode, beginning):
    topic = Topic(monkeypatch, [log_of([encode()], Codec.ZSTD)])
    page, peak = peak_of(lambda: topic.page(value_format=form, schema='"string"', text='needle"', limit=1))
    (value,) = (row["value"] for row in page["records"])
    assert (value["form"], value["text"][: len(beginning)], value["cut"]) == (form, beginning, True)
    assert peak < PAGE_BYTES


def test_the_items_of_a_messagepack_value_are_not_held_together(monkeypatch):
    topic = Topic(monkeypatch, [log_of([msgpack.packb([msgpack.ExtType(1, b"x")] * 10_000)])])
    page, peak = peak_of(lambda: topic.page(value_format="msgpack"))
    assert page["records"][0]["value"]["text"].startswith('[{"extension": 1, "bytes": "78"}, {')
    assert peak < 10_000 * 100  # less than the dicts alone


def test_a_compressed_message_of_the_old_formats_may_expand_to_16_mib(monkeypatch):
    log, records = Log(), [Record(n, n, None, bytes(80_000)) for n in range(200)]
    log.batches, log.end = [(199, encode_wrapper(1, records, Codec.GZIP))], 200
    topic = Topic(monkeypatch, [log])
    for start, offsets in (("first", range(3)), ("end", range(197, 200))):
        page, peak = peak_of(lambda start=start: topic.page(start=start, limit=200, value_format="json", text="x"))
        assert (page["scanned"], page["problems"], peak < PAGE_BYTES // 2) == (200, {}, True)
        assert places([topic.page(start=start, limit=3)]) == [(0, n) for n in offsets]


def test_an_export_has_the_number_of_the_topics_partitions(monkeypatch):
    log = Log()
    log.append([(0, b"a")])
    topic = Topic(monkeypatch, [log, Log(), Log()])
    export = Question({"topic": "t", "topic_id": topic.id.hex(), "records": [{"partition": 0, "offset": 0}]})
    [(_, _, line)] = Originals(topic.clock, Budget(), None).export(None, export)["lines"]
    assert '"partition":0,"partition_count":3,' in line


def test_an_export_never_substitutes_the_next_record_for_a_compacted_one(monkeypatch):
    log = Log()
    log.append([(0, b"a"), (1, b"b"), (2, b"c"), (3, b"d")], keep=iter([True, False, True, False]).__next__)
    topic = Topic(monkeypatch, [log])
    for offset in (1, 3, 4):
        export = Question({"topic": "t", "topic_id": topic.id.hex(), "records": [{"partition": 0, "offset": offset}]})
        with pytest.raises(Problem) as refusal:
            Originals(topic.clock, Budget(), None).export(None, export)
        assert refusal.value.text == f"The record at offset {offset} of t-0 cannot be read: it no longer exists"


def test_all_pages_share_one_budget(monkeypatch):
    topic, budget = Topic(monkeypatch, [log_of([b"a"])]), Budget(wait_ms=0)
    source = {"topic": "t", "topic_id": topic.id.hex(), "partition": 0, "offset": 0}
    question = Question(source | {"to_topic": "t", "to_partition": 0})
    browser, originals = records_api.RecordBrowser(topic.clock, None, budget), Originals(topic.clock, budget, None)
    with budget.page(), budget.page():
        for call in (browser.browse, originals.export, originals.resend):
            with pytest.raises(Problem) as refusal:
                call(None, question)
            assert (refusal.value.code, topic.fetches) == ("busy", 0)
    assert places([browser.browse(None, question)]) == [(0, 0)]
