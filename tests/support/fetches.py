"""A fetch from a replica manager, made with a `Reader` as the broker makes it, but without a request."""

from collections import Counter

from odradek.broker.replication.metrics import ReaderWidths
from odradek.broker.requests.fetch.subscriptions import Reader, Subscription


class _OneFetch(Reader):
    def __init__(self, manager, params, entries, then):
        super().__init__(manager)
        self.params, self._then = params, then
        if entries:
            self.widths = ReaderWidths(Counter(tp.topic for tp, _ in entries))
        self._entries = {Subscription(self, rank): entry for rank, entry in enumerate(entries)}
        for each, entry in self._entries.items():
            each.partition, _ = entry
            each.entry, self.marked[each] = entry, None

    def respond(self):
        entries, self._entries = self._entries, {}
        results = [(tp, self.found[each]) for each, (tp, _) in entries.items()]
        for each in entries:
            each.stop()
        self.cancel()
        self._then(results)


def fetch_from(manager, params, entries, then):
    """`then` gets each partition with its result: at once if there is enough to report, or else after the wait."""
    _OneFetch(manager, params, entries, then).fetch()
