"""Generated partitions behind the record browser, served by the rules of Fetch and ListOffsets."""

from types import SimpleNamespace

from odradek.broker.console.api import originals
from odradek.broker.console.api import records as records_api
from odradek.broker.console.question import Question
from odradek.broker.console.records import responses
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder, ControlType, EndTxnMarker, build_end_txn_marker
from odradek.timer.clock import ManualClock


class Log:
    def __init__(self, first=0):
        self.first = self.end = first
        self.batches = []
        """Last offset and bytes."""
        self.records = []
        """Offset, timestamp, value and producer's transaction."""
        self.open = {}
        self.aborted = []

    def append(self, records, codec=Codec.NONE, producer=None, keep=lambda: True):
        """`records` are timestamps, values and perhaps headers. `keep` is false for a record that was compacted."""
        options = {} if producer is None else {"producer_id": producer, "transactional": True}
        builder = BatchBuilder(base_offset=self.end, codec=codec, **options)
        kept = [(offset, *record) for offset, record in enumerate(records, self.end) if keep()]
        transaction = None
        if kept and producer is not None:
            transaction = self.open.setdefault(producer, {"first": self.end, "outcome": "pending"})
        for offset, timestamp, value, *headers in kept:
            builder.append(timestamp, None, value, *headers, offset=offset)
            self.records.append((offset, timestamp, value, transaction))
        self.end += len(records)
        if kept:
            self.batches.append((self.end - 1, bytes(builder.build(self.end - 1))))

    def finish(self, producer, commits):
        transaction = self.open.pop(producer)
        transaction["outcome"] = "committed" if commits else "aborted"
        if not commits:
            self.aborted.append(SimpleNamespace(producer_id=producer, first_offset=transaction["first"], last=self.end))
        marker = EndTxnMarker(ControlType.COMMIT if commits else ControlType.ABORT, 0)
        self.batches.append((self.end, bytes(build_end_txn_marker(producer, 0, marker, 0, base_offset=self.end))))
        self.end += 1

    def limit(self, isolation):
        return min([self.end, *(each["first"] for each in self.open.values() if isolation)])

    def visible(self, isolation):
        return [
            (offset, timestamp, value)
            for offset, timestamp, value, transaction in self.records
            if self.first <= offset < self.limit(isolation)
            and not (isolation and transaction and transaction["outcome"] == "aborted")
        ]


class Topic:
    """Every reading of the clock takes `tick_ms`."""

    def __init__(self, monkeypatch, logs, tick_ms=0):
        self.logs, self.id, self.offline, self.fetches = logs, b"1" * 16, set(), 0
        clock = ManualClock()
        self.clock = SimpleNamespace(monotonic_ms=lambda: (clock.advance(tick_ms), clock.monotonic_ms())[1])
        for module in (records_api, originals):
            monkeypatch.setattr(module, "visible_topic", self._metadata)
        monkeypatch.setattr(records_api, "offsets", self._offsets)
        monkeypatch.setattr(responses, "_request", self._fetch)

    def page(self, **question):
        return records_api.RecordBrowser(self.clock).browse(None, Question({"topic": "t", **question}))

    def following(self, page, direction, **question):
        cursors = page["begins" if direction == "older" else "cursors"]
        return self.page(start="cursors", direction=direction, cursors=cursors, topic_id=page["topic_id"], **question)

    def walk(self, page, direction, **question):
        """All pages after this one in a direction."""
        while True:
            page = self.following(page, direction, **question)
            yield page
            if not page["more"]:
                return
            assert page["begins"] != page["cursors"]

    def _metadata(self, client, name):
        return None, SimpleNamespace(name=name, topic_id=self.id, partitions=range(len(self.logs)))

    def _offsets(self, client, seen, names, timestamp, isolation=0):
        def find(log):
            if timestamp in (EARLIEST, LATEST):
                return log.first if timestamp == EARLIEST else log.limit(isolation)
            return next((offset for offset, time, _ in log.visible(0) if time >= timestamp), -1)

        return {tp: find(self.logs[tp.partition]) for tp in names if tp.partition not in self.offline}

    def _fetch(self, client, positions, isolation, size):
        self.fetches += bool(positions)
        found, is_first = {}, True
        for tp, position in positions.items():
            log = self.logs[tp.partition]
            assert log.first <= position <= log.end
            batches = [data for last, data in log.batches if position <= last < log.limit(isolation)]
            found[tp] = SimpleNamespace(
                records=b"".join(batches)[: max(size, len(batches[0]) if batches and is_first else 0)],
                aborted_transactions=[each for each in log.aborted if isolation and each.last >= position],
                high_watermark=log.end,
                last_stable_offset=log.limit(1),
            )
            is_first = is_first and not batches
        return found, {}


def generated_log(draw, batches, times):
    """`times` is "rising", "equal" or "mixed"."""
    log, now = Log(draw.choice([0, 0, 7, 2**53 + 1])), 1000
    kept, is_transactional = draw.choice([1, 1, 0.5, 0.1]), draw.random() < 0.4
    for _ in range(batches):
        records = []
        for _ in range(draw.choice([1, 1, 2, 5, 90] if batches > 2 else [1, 2])):
            now += 0 if times == "equal" else draw.choice([0, 1, 40])
            padding = " " * (40_000 if draw.random() < 0.01 else draw.randrange(30))
            value = f'{{"n": {draw.randrange(25)}}}{padding}'.encode()
            records.append((draw.choice([-1, now, draw.randrange(9000)]) if times == "mixed" else now, value))
        producer = draw.choice([None, 1, 2]) if is_transactional else None
        log.append(records, draw.choice(list(Codec)), producer, lambda: draw.random() < kept)
        if log.open and draw.random() < 0.6:
            log.finish(draw.choice(list(log.open)), draw.random() < 0.5)
        if kept < 1 and draw.random() < 0.1:
            log.end += draw.choice([3, 1000, 2**33])
    if draw.random() < 0.2:
        log.first = min(log.limit(1), log.first + draw.randrange(20))
    return log
