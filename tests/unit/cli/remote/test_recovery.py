"""`odradek remote rebuild`, `accept` and `displace`, on a store without intents."""

import json
from dataclasses import replace

import pytest

from odradek.log.remote.intent import Divergence, Intent, accept_settings, load_intent, save_intent
from odradek.log.remote.manifest_format import load
from odradek.log.remote.store.layout import id_text, part_file
from tests.support.commands import run
from tests.support.uploaded_history import PLACE
from tests.unit.cli.remote import test_verify

store, verify = test_verify.store, test_verify.verify
BY_ID = PLACE.topic, f"--topic-id={id_text(PLACE.topic_id)}"


def remote(*words):
    return run("remote", *words, "--store", "file:///made-up")


def segments_of(manifest):
    return [each._replace(uploaded_ms=0) for each in manifest.segments]


def test_a_lost_manifest_is_rebuilt_by_the_id_of_its_topic(store):
    store.delete([PLACE.manifest_key])
    before = dict(store.objects)
    assert "--topic-id selects" in remote("rebuild", PLACE.topic).err
    assert "would be rebuilt" in remote("rebuild", *BY_ID, "--dry-run").out
    assert store.objects == before
    assert remote("rebuild", *BY_ID).code == 0
    assert segments_of(load(store, PLACE).manifest) == segments_of(store.manifest)
    assert (verify()[0], "up to date" in remote("rebuild", PLACE.topic).out) == (0, True)


def test_gaps_need_the_option(store):
    damaged = store.manifest.segments[1]
    store.damage(PLACE.key(damaged.name, part_file(0)))
    store.delete([PLACE.manifest_key])
    done = remote("rebuild", *BY_ID)
    assert (done.code, load(store, PLACE)) == (1, None)
    assert f"offsets {damaged.base_offset} to {damaged.end_offset - 1}" in done.err
    assert remote("rebuild", *BY_ID, "--allow-gaps").code == 0
    assert load(store, PLACE).manifest.names == store.manifest.names - {damaged.name}


def test_verify_reports_a_manifest_that_is_older_than_its_intent(store):
    save_intent(store, PLACE, Intent(revision=store.manifest.revision + 1), None)
    assert verify() == (1, [("damaged", PLACE.manifest_key)])


@pytest.mark.parametrize(
    ("words", "code", "told"),
    [
        (["accept", PLACE.topic], 0, "nothing was changed"),
        (["displace", PLACE.topic], 2, "--partition"),
        (["displace", PLACE.topic, "-p", "0", "--force"], 1, "no leader has recorded"),
        (["displace", PLACE.topic, "-p", "7", "--force"], 1, "nothing of partition 7"),
        (["rebuild", "other", BY_ID[1]], 1, "no such topic other"),
        (["rebuild", "../.."], 1, "no such topic"),
    ],
)
def test_a_command_that_does_not_apply_changes_nothing(store, words, code, told):
    before, done = dict(store.objects), remote(*words)
    assert (done.code, told in done.err, store.objects) == (code, True, before), done.err


def test_accept_shows_the_difference(store):
    save_intent(store, PLACE, Intent(settings={"retention.ms": "-1"}, doubted={"retention.ms": "5"}), None)
    assert "retention.ms is 5, and was -1" in remote("accept", PLACE.topic, "--force").out
    assert load_intent(store, PLACE).intent.is_accepted


def test_accept_outlasts_an_upload_between_its_read_and_its_write(store, monkeypatch):
    intent, version = save_intent(store, PLACE, Intent(doubted={"retention.ms": "5"}), None)

    def accept_after_an_upload(store, place, recorded):
        if recorded.version == version:
            save_intent(store, place, replace(intent, uploads=("next",)), version)
        accept_settings(store, place, recorded)

    monkeypatch.setattr("odradek.cli.remote.recovery.accept_settings", accept_after_an_upload)
    assert remote("accept", PLACE.topic, "--force").code == 0
    found = load_intent(store, PLACE).intent
    assert (found.is_accepted, found.uploads) == (True, ("next",))


@pytest.mark.parametrize("option", ["--topic-id=wrong", "--cluster-id=wrong"])
def test_a_wrong_id_is_named(store, option):
    assert f"no such topic {PLACE.topic} with {option};" in remote("rebuild", PLACE.topic, option).err


def test_rebuild_writes_json(store):
    (row,) = json.loads(remote("rebuild", PLACE.topic, "--json").out)
    assert (row["partition"], row["end_offset"], row["result"]) == (0, store.manifest.end_offset, "up to date")


def test_displace_allows_the_recorded_conflict_after_a_confirmation(store):
    save_intent(store, PLACE, Intent(divergence=Divergence(7, 1, "last")), None)
    unconfirmed = remote("displace", PLACE.topic, "-p", "0")
    assert (unconfirmed.code, load_intent(store, PLACE).intent.may_displace) == (130, False)
    assert "from offset 7 on" in unconfirmed.err
    assert "from the first difference on" in remote("displace", PLACE.topic, "-p", "0", "--force").err
    assert load_intent(store, PLACE).intent.may_displace
