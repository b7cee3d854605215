"""From a seed to a sequence of steps. The seed also selects a theme, which weights the kinds of steps."""

import random
from typing import NamedTuple

from tests.differential.brokers import MAX_MEMBERS

_SLOTS = "abcd"
_LENGTH = 45


class Sequence(NamedTuple):
    theme: str
    steps: list
    """Pairs of the name of a function in `steps/` and its keyword arguments."""


def generate(seed):
    theme = list(THEMES)[seed % len(THEMES)]
    author = _Author(random.Random(seed), theme)
    author.add("create_topics", x=3, y=2)
    if theme == "share":
        author.add("start_at_earliest")
    kinds, weights = zip(*THEMES[theme].items(), strict=True)
    while len(author.steps) < _LENGTH:
        getattr(author, author.random.choices(kinds, weights)[0])()
        if author.is_denied and author.sometimes(0.25):
            author.add("allow_all")
            author.is_denied = False
    return Sequence(theme, author.steps)


THEMES = {
    "classic": {"classic": 14, "removal": 2, "offsets": 5, "admin": 2, "topics": 0.5, "acls": 0.7},
    "consumer": {"consumer": 16, "removal": 1, "offsets": 5, "admin": 2, "topics": 1.5, "acls": 0.7},
    "migration": {"classic": 9, "consumer": 8, "removal": 2, "offsets": 3, "admin": 1, "topics": 0.5, "acls": 0.3},
    "assignors": {"assignors": 10, "removal": 1, "other_topics": 1},
    "transactions": {"transactions": 16, "consumer": 2, "classic": 1, "offsets": 3, "admin": 1, "topics": 1, "acls": 1},
    "share": {"share": 16, "share_admin": 4, "offsets": 1, "admin": 1, "strangers": 0.5, "share_topics": 1, "acls": 1},
}  # fmt: skip


class _Author:
    """Writes steps that mostly make sense. It only guesses the broker's state, so some are refused."""

    def __init__(self, chance, theme):
        self.random, self.theme = chance, theme
        self.steps = []
        self.protocols = {}
        self.producers = []
        self.readers = set()
        self.is_denied = False
        self.static = {slot for slot in _SLOTS if chance.random() < 0.5}
        self.voter = self.pick(None, "a", "b")
        self.usual_topics = self.pick("x", "xy")

    def add(self, name, **options):
        self.steps.append([name, options])

    def pick(self, *choices):
        return self.random.choice(choices)

    def sometimes(self, probability):
        return self.random.random() < probability

    def rarely(self, **options):
        """Each option with a probability of one in eight."""
        return {name: value for name, value in options.items() if self.sometimes(1 / 8)}

    def slot(self, *protocols):
        """Usually a slot whose client speaks one of the protocols, or any protocol."""
        slots = [slot for slot, protocol in self.protocols.items() if protocol in protocols or not protocols]
        return self.pick(*slots) if slots and self.sometimes(0.95) else self.pick(*_SLOTS)

    def starts(self, protocol):
        """The slot in which a new client starts, or None if this step is to be another."""
        if protocol in self.protocols.values() and not self.sometimes(0.25):
            return None
        is_full = len(self.protocols) >= MAX_MEMBERS
        slot = self.pick(*(self.protocols if is_full and self.sometimes(0.75) else _SLOTS))
        before = self.protocols.get(slot)
        if before and self.theme != "assignors" and self.sometimes(0.8):
            self.close(slot, before)
        if before or not is_full:
            self.protocols[slot] = protocol
        return slot

    def close(self, slot, protocol):
        """What a client sends when it is closed."""
        if protocol == "consumer":
            self.add("consumer_leave", slot=slot, temporarily=slot in self.static)
        elif slot not in self.static:
            self.add("remove", slots=slot)

    def instance(self, slot):
        return f"instance-{slot}" if slot in self.static else None

    def subscription(self):
        return self.usual_topics if self.sometimes(0.6) else self.pick("x", "y", "xy", "xz", "xyz", "")

    def vote(self, slot):
        """One slot changes its assignor, or all name the same. On a tie Kafka rebalances without end."""
        if self.voter is None:
            return self.pick("uniform", "uniform", None)
        return self.pick("uniform", "uniform", "range") if slot == self.voter else None

    def partitions(self):
        return self.pick("x0", "x1", "y0", "x0 x2", "x0 y0", "x1 y1 z0", "x0 x7")

    # --- kinds of steps ---

    def classic(self):
        protocols = self.pick("range sticky", "sticky range", "sticky") if self.theme == "classic" else "sticky"
        if slot := self.starts("classic"):
            options = self.rarely(protocols=protocols)
            if self.sometimes(0.04):
                options["kind"] = "connect"
            if self.theme == "classic":
                options |= self.rarely(version=self.pick(5, 7) if slot in self.static else self.pick(3, 5))
            self.add("classic_join", slot=slot, topics=self.subscription(), instance=self.instance(slot), **options)
        else:
            slot = self.slot("classic")
            kind = self.pick("classic_rejoin", "classic_rejoin", "classic_sync", "classic_heartbeat")
            if kind != "classic_rejoin":
                wrong = self.rarely(protocol="unknown") if kind == "classic_sync" else {}
                self.add(kind, slot=slot, **self.rarely(generations_ago=1), **wrong)
                return
            self.add(kind, slot=slot, **self.rarely(topics=self.subscription(), protocols=protocols, revokes=False))
        if self.sometimes(0.6):
            self.add("rebalance")
            self.add("classic_sync", slot=slot)

    def consumer(self):
        if slot := self.starts("consumer"):
            options = self.rarely(again=True, assignor=self.pick("range", "unknown"))
            self.add("consumer_join", slot=slot, topics=self.subscription(), instance=self.instance(slot), **options)
        elif self.sometimes(0.15):
            for slot, protocol in 2 * list(self.protocols.items()):
                if protocol == "consumer":
                    self.add("consumer_heartbeat", slot=slot)
        elif self.sometimes(0.2):
            slot = self.slot("consumer")
            self.add("consumer_leave", slot=slot, temporarily=slot in self.static and self.sometimes(0.5))
            self.protocols.pop(slot, None)
        else:
            options = self.rarely(topics=self.subscription(), epoch=self.pick("previous", "previous", "next"))
            owned = self.pick("assigned", "assigned", "unchanged", "omitted")
            self.add("consumer_heartbeat", slot=self.slot("consumer"), owned=owned, **options)

    def assignors(self):
        if slot := self.starts("consumer"):
            options = {"instance": self.instance(slot), "assignor": self.vote(slot), **self.rarely(version=0)}
            self.add("consumer_restart", slot=slot, topics=self.subscription(), **options)
            return
        slot = self.slot()
        self.pick(
            lambda: self.add("consumer_heartbeat", slot=slot, assignor=self.vote(slot), settled=True),
            lambda: self.add("consumer_heartbeat", slot=slot, topics=self.subscription(), settled=True),
            lambda: self.add("consumer_regex", slot=slot, is_set=self.sometimes(0.6)),
        )()

    def removal(self):
        slots = "".join(self.slot() for _ in range(self.pick(1, 1, 2, 2, 3)))
        by = self.pick("id", "both", "instance" if slots[0] in self.static else "id")
        self.add("remove", slots=slots, by=by, **self.rarely(version=2))
        self.protocols = {slot: protocol for slot, protocol in self.protocols.items() if slot not in slots}

    def offsets(self):
        member = {"slot": self.slot() if self.sometimes(0.85 if self.protocols else 0.2) else None}
        if self.sometimes(0.3):
            member["epochs_ago"] = self.pick(1, 1, 2, -1)
        if self.sometimes(0.6):
            options = {"version": self.pick(2, 8, 9, 9, 10), **self.rarely(metadata=self.pick("note", "far too long"))}
            self.add("commit", partitions=self.partitions(), offset=len(self.steps), **member, **options)
        elif self.sometimes(0.6):
            partitions = self.partitions() if self.sometimes(0.7) else None
            options = {"version": self.pick(7, 8, 9, 10), "stable": self.sometimes(0.5)}
            self.add("fetch_offsets", partitions=partitions, **member, **options)
        else:
            self.add("delete_offsets", partitions=self.partitions())

    def admin(self):
        filters = self.rarely(states=[self.pick("stable", "Empty")], types=[self.pick("classic", "Consumer", "share")])
        self.pick(
            lambda: self.add("delete_group"),
            lambda: self.add("describe_group", version=self.pick(5, 6)),
            lambda: self.add("describe_consumer_group"),
            lambda: self.add("list_groups", **filters),
        )()

    def topics(self, topics="xyz"):
        topic = self.pick(*topics)
        self.pick(
            lambda: self.add("create_topics", z=2),
            lambda: self.add("add_partition", topic=self.pick(*"xyz")),
            lambda: self.add("delete_topic", topic=topic),
            lambda: self.add("recreate_topic", topic=topic, count=self.pick(1, 3)),
        )()

    def other_topics(self):
        """Topics x and y stay: Kafka matches a regex again only after ten seconds."""
        self.topics("z")

    def share_topics(self):
        self.other_topics()
        change, options = self.steps.pop()
        self.add("change_topics", change=change, options=options)

    def acls(self):
        resource = self.pick(*"ggxxyt" if self.theme == "transactions" else "gxy")
        operations = {"g": ("READ", "DESCRIBE", "DELETE"), "t": ("WRITE", "DESCRIBE")}
        operation = self.pick("ALL", *operations.get(resource, ("READ", "DESCRIBE", "WRITE")))
        self.add("deny", resource=resource, operation=operation)
        self.is_denied = True

    def transactions(self):
        if not self.producers or self.sometimes(0.08):
            self.producers.append(f"p{len(self.producers)}")
            self.add("init_producer", producer=self.producers[-1], version=self.pick(1, 2))
            return
        producer = self.producers[-1] if self.sometimes(0.85) else self.pick(*self.producers)
        stale = {"epochs_ago": 1} if self.sometimes(0.08) else {}
        kind = self.pick(*["produce"] * 4, *["send_offsets", "end_transaction"] * 3, "bump_epoch", "inspect")
        if kind == "produce":
            options = self.rarely(adds=False, skips=self.pick(-1, 1))
            self.add(kind, producer=producer, partition=self.pick("x0", "x0", "x1", "y0", "z0"), **options, **stale)
        elif kind == "send_offsets":
            options = {"slot": self.pick(None, self.slot()), "by_id": self.sometimes(0.5), **self.rarely(adds=False)}
            self.add(kind, producer=producer, partitions=self.partitions(), offset=len(self.steps), **options, **stale)
        elif kind == "end_transaction":
            self.add(kind, producer=producer, commits=self.sometimes(0.6), **stale)
        elif kind == "bump_epoch":
            self.add(kind, producer=producer, **stale)
        else:
            self.add("inspect_transactions", topic=self.pick("x", "y"))

    def share(self):
        if not self.protocols or self.sometimes(0.12):
            slot = self.pick(*_SLOTS)
            if slot in self.protocols:
                self.add("share_leave", slot=slot)
            self.protocols[slot] = "share"
            self.readers.discard(slot)
            self.add("share_join", slot=slot, topics=self.subscription())
            self.add("share_heartbeat", slot=slot)
            return
        slot = self.slot()
        kind = self.pick(*["share_heartbeat", "share_fetch_records", "acknowledge"] * 3, "share_leave")
        if kind == "share_heartbeat":
            self.add(kind, slot=slot, **self.rarely(topics=self.subscription(), epoch=self.pick("previous", "next")))
        elif kind == "share_fetch_records" or (
            kind == "acknowledge" and slot not in self.readers and self.sometimes(0.9)
        ):
            self.readers.add(slot)
            sizes = {"produced": self.pick(1, 2, 4), "max_records": self.pick(1, 3, 50)}
            self.add("share_fetch_records", slot=slot, **sizes, exactly=self.sometimes(0.4))
        elif kind == "acknowledge":
            types = self.pick([1], [2], [2], [3], [1, 2], [2, 3, 1], [4])
            self.add(kind, slot=slot, types=types, count=self.pick(1, 2, 9), **self.rarely(foreign=True, epochs_ago=1))
        else:
            self.add(kind, slot=slot)
            self.protocols.pop(slot, None)

    def share_admin(self):
        if self.sometimes(0.3):
            for slot in self.protocols:
                self.add("share_leave", slot=slot)
            self.protocols.clear()
        self.pick(
            lambda: self.add("describe_share_group", partitions=self.pick(None, "x0 x1", "x0 y0 z0")),
            lambda: self.add("alter_share_offsets", partitions=self.partitions()),
            lambda: self.add("delete_share_offsets", topics=self.pick("x", "y", "xz")),
            lambda: self.add("delete_group"),
        )()

    def strangers(self):
        """Requests of the other protocols for a share group."""
        kind = self.pick("classic_join", "consumer_join", "classic_heartbeat", "remove")
        joins = {"topics": "x"} if kind.endswith("join") else {}
        self.add(kind, **{"slots" if kind == "remove" else "slot": "e"}, **joins)
