"""Generates scenarios. Topics are `a` and `b`; `@` in an option stands for the prefix that a run gives them."""

import json
import random
from dataclasses import dataclass, field
from typing import NamedTuple

FIRST_TIMESTAMP = 1_700_000_000_000
TOPICS = ("a", "b")
# So that the connector gives up quickly where records are gone, and does not wait at the end of a partition.
QUICK = {"kafkaConsumer.pollTimeoutMs": "10000", "kafka.fetch.max.wait.ms": "10", "fetchOffset.retryIntervalMs": "10"}
# A consumer would otherwise create a topic that the scenario has deleted.
NO_CREATION = {"kafka.allow.auto.create.topics": "false"}
CONDITIONS = ("true", "true", "partition = 0", "offset >= 3", "key is not null")


class Change(NamedTuple):
    """`number` is a count of partitions (create, grow), of records (produce, commit, abort, open) or an offset (trim).

    `ends` are the topic's end offsets afterwards; `first` numbers the first record, which decides its content.
    """

    kind: str
    topic: str
    number: int = 0
    partition: int = 0
    first: int = 0
    ends: tuple = ()


class Crash(NamedTuple):
    """Ends a run at its `nth` batch with rows, or at batch 0 whatever it holds (nth = 0).

    `when` is `planned` (before the sink), `written` (after the sink, before Spark's commit) or `unplanned` (after the
    commit of the batch before).
    """

    nth: int
    when: str


@dataclass
class Step:
    """Changes to the topics, then one action on a batch DataFrame or one run of a stream."""

    changes: list
    format: str = "odradek"
    condition: str = "true"
    trigger: str = "availableNow"
    options: dict = field(default_factory=dict)
    crash: Crash | None = None
    after_first_batch: list = field(default_factory=list)


@dataclass
class Scenario:
    seed: int
    streaming: bool
    sql: bool
    options: dict
    steps: list


class Model:
    """The topics as the generated changes leave them."""

    def __init__(self, chance):
        self.chance = chance
        self.ends = {}
        self.starts = {}
        self.open = set()
        self.records = 0
        self.recreated = False

    def change(self, kind, topic, number=0, partition=0):
        first = self.records
        if kind == "create":
            self.ends[topic], self.starts[topic] = [0] * number, [0] * number
        elif kind == "grow":
            for offsets in (self.ends[topic], self.starts[topic]):
                offsets += [0] * (number - len(offsets))
        elif kind == "delete":
            del self.ends[topic]
        elif kind == "trim":
            self.starts[topic][partition] = number
        else:
            self.records += number
            self.ends[topic][partition] += number + (kind in ("commit", "abort"))
            if kind == "open":
                self.open.add(topic)
        return Change(kind, topic, number, partition, first, tuple(self.ends.get(topic, ())))

    def filled(self, topic):
        """A new topic, now and then an empty one."""
        changes = [self.change("create", topic, self.chance.randint(1, 3))]
        return changes + (self.written(topic) if self.chance.random() < 0.9 else [])

    def written(self, topic):
        changes = []
        for _ in range(self.chance.randint(1, 4)):
            (kind,) = self.chance.choices(("produce", "commit", "abort", "open"), (30, 3, 4, 1))
            partition = self.chance.randrange(len(self.ends[topic]))
            changes.append(self.change(kind, topic, self.chance.randint(1, 12), partition))
        return changes

    def some_changes(self, *, destructive=True):
        topic = self.chance.choice(TOPICS)
        if topic not in self.ends:
            return self.filled(topic)
        weights = (10, 4, 4, 1, 1) if destructive and topic not in self.open else (10, 4, 0, 0, 0)
        (kind,) = self.chance.choices(("write", "grow", "trim", "delete", "recreate"), weights)
        if kind == "write":
            return self.written(topic)
        if kind == "grow":
            return [self.change("grow", topic, len(self.ends[topic]) + 1), *self.written(topic)]
        if kind == "trim":
            partition = self.chance.randrange(len(self.ends[topic]))
            offset = self.chance.randint(self.starts[topic][partition], self.ends[topic][partition])
            return [self.change("trim", topic, offset, partition)]
        self.recreated = True
        return [self.change("delete", topic), *(self.filled(topic) if kind == "recreate" else [])]


def generate(seed):
    chance = random.Random(seed)
    model = Model(chance)
    streaming = chance.random() < 0.65
    (kind,) = chance.choices(("subscribe", "subscribePattern", "assign"), (2, 3, 1))
    topics = TOPICS[: chance.randint(0 if kind == "subscribePattern" else 1, 2)]
    setup = [change for topic in topics for change in model.filled(topic)]
    partitions = {topic: list(range(len(model.ends[topic]))) for topic in topics}
    if kind == "assign":
        partitions = {t: sorted(chance.sample(every, chance.randint(1, len(every)))) for t, every in partitions.items()}
    subscription = {
        "subscribe": ",".join(f"@{topic}" for topic in topics),
        "subscribePattern": "@.",
        "assign": json.dumps({f"@{topic}": chosen for topic, chosen in partitions.items()}),
    }
    options = {**QUICK, **NO_CREATION, kind: subscription[kind], **_common_options(chance)}
    options |= _limit(chance, model, partitions, "starting", streaming)
    if not streaming:
        options |= _limit(chance, model, partitions, "ending", streaming)
    steps = _stream_steps(chance, model, setup) if streaming else _batch_steps(chance, model, setup)
    if streaming and model.recreated and "failOnDataLoss" in options:
        options["odradek.track.topic.ids"] = "false"  # then even a recreated topic must give the connector's rows
    return Scenario(seed, streaming, chance.random() < 0.3, options, steps)


def _common_options(chance):
    choices = {
        "failOnDataLoss": ("false", None),
        "includeHeaders": ("true", None),
        "kafka.isolation.level": ("read_committed", "read_uncommitted"),
        "minPartitions": ("5", None, None, None),
        "maxRecordsPerPartition": ("7", None, None, None, None),
    }
    return {name: value for name, values in choices.items() if (value := chance.choice(values))}


def _limit(chance, model, partitions, side, streaming):
    """The options for the start or the end. A few are wrong on purpose."""
    is_start = side == "starting"

    def by_partition(value):
        return json.dumps({f"@{t}": {str(p): value(t, p) for p in chosen} for t, chosen in partitions.items()})

    def offset(topic, partition):
        end = model.ends[topic][partition]
        inside = chance.randint(0, end // 2) if is_start else chance.randint(end // 2, end)
        special = chance.choice((-1, -2)) if streaming else -2 if is_start else -1
        return chance.choices((inside, special, end + 2), (20, 8, 1))[0]

    def timestamp(*_):
        middle = model.records // 2
        return FIRST_TIMESTAMP + (chance.randint(0, middle) if is_start else chance.randint(middle, 3 * middle + 5))

    strategy = {"startingOffsetsByTimestampStrategy": "latest"} if is_start and chance.random() < 0.8 else {}
    (kind,) = chance.choices(("default", "edge", "offsets", "time", "times"), (2, 4, 2 * bool(partitions), 2, 1))
    if kind == "default":
        return {}
    if kind == "edge":
        return {f"{side}Offsets": "earliest" if is_start else "latest"}
    if kind == "offsets":
        return {f"{side}Offsets": by_partition(offset)}
    if kind == "time" or not partitions:
        return {f"{side}Timestamp": str(timestamp()), **strategy}
    return {f"{side}OffsetsByTimestamp": by_partition(timestamp), **strategy}


def _batch_steps(chance, model, setup):
    later = [model.some_changes() + model.some_changes() for _ in range(2)]
    return [Step(changes, condition=chance.choice(CONDITIONS)) for changes in (setup, *later)]


def _stream_steps(chance, model, setup):
    """Two runs that may crash, and one that reads all that is left whatever was lost."""
    steps = []
    formats = chance.choice([["odradek"] * 3] * 3 + [["kafka", "odradek", "odradek"], ["odradek", "kafka", "odradek"]])
    for number in range(2):
        step = Step(model.some_changes() + model.some_changes() if number else setup, formats[number])
        step.trigger = chance.choice(("availableNow", "availableNow", "processingTime", "processingTime", "once"))
        if chance.random() < 0.5:
            step.options["maxOffsetsPerTrigger"] = str(chance.randint(8, 25))
        if chance.random() < 0.15:
            step.options |= {"minOffsetsPerTrigger": "8", "maxTriggerDelay": "1h"}
        if chance.random() < 0.5:
            nth = chance.choice((0, 1, 1, 2) if number == 0 and setup else (1, 1, 2))
            step.crash = Crash(
                nth, chance.choice(("planned", "written", "unplanned") if nth else ("planned", "written"))
            )
        if chance.random() < 0.3:
            step.after_first_batch = model.some_changes()
        steps.append(step)
    last = Step(model.some_changes(), formats[2], trigger="processingTime", options={"failOnDataLoss": "false"})
    return [*steps, last]
