"""Runs a sequence on one broker, and inspects the broker's state after every step."""

import contextlib

from tests.differential.session import Session
from tests.differential.steps import classic, cluster, consumer, offsets, share, transactions

_MODULES = (classic, cluster, consumer, offsets, share, transactions)


def run(broker, sequence):
    """The transcript, and the number of the user's requests.

    The transcript has each step's responses and the parts of the state that it changed. A step that cannot finish is
    the last.
    """
    with contextlib.closing(Session(broker)) as session:
        transcript = []
        classic.describe(session)
        for name, options in sequence.steps:
            session.seen = []
            session.changes = {"responses": session.seen}
            transcript.append(session.changes)
            step = next(getattr(module, name) for module in _MODULES if hasattr(module, name))
            try:
                step(session, **options)
                classic.collect_joins(session)
                _show_state(session, sequence.theme)
            except (AssertionError, OSError) as error:
                session.changes["unfinished"] = str(error)
                return transcript, session.requests
        cluster.clean_up(session)
        return transcript, session.requests


def _show_state(session, theme):
    if session.producers:
        transactions.show(session)
    group = classic.describe(session)
    if theme == "assignors":
        group = consumer.properties(session, consumer.settle(session))
    elif group.group_state == "Dead":
        group = consumer.describe(session)
        if group.error_code and theme == "share":
            group = share.properties(session)
    session.show("group", group)
    session.show("offsets", session.admin(offsets.fetch_request(session, stable=True), 9).groups[0])
    if theme == "share":
        session.show("share_offsets", session.admin(share.offsets_request(session), 1).groups[0])
