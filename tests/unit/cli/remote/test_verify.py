"""`odradek remote verify`."""

import json

import pytest

from odradek.cli.remote import stores
from odradek.log.remote import manifest_format
from odradek.log.remote.intent import Intent, save_intent
from odradek.log.remote.manifest import UNCLAIMED
from odradek.log.remote.store.opening import open_store
from odradek.platform.chance import SystemChance
from tests.support.commands import run
from tests.support.memory_store import MemoryStore
from tests.support.uploaded_history import PLACE, History, displace, expire

OTHER = PLACE._replace(topic="other", topic_id=b"x" * 16)
TIERED = {"remote.storage.enable": "true"}


@pytest.fixture
def store(monkeypatch):
    store = MemoryStore()
    monkeypatch.setattr(stores, "open_store", lambda *_, **__: store)
    monkeypatch.setattr(manifest_format, "PAGE_SEGMENTS", 2)
    store.manifest = History().grow(0, 28).upload(store)
    return store


def verify(*arguments):
    """The exit code, and the (kind, key) of each finding."""
    done = run("remote", "verify", "--store", "file:///made-up", "--json", *arguments)
    reports = map(json.loads, done.out.splitlines())
    return done.code, [(each["kind"], each["key"]) for report in reports for each in report["findings"]]


@pytest.mark.parametrize("sign", ["intent", "sibling"])
def test_a_partition_that_has_lost_its_manifest_and_all_its_records_is_missing(store, sign):
    lost = OTHER._replace(partition=1)
    if sign == "intent":
        save_intent(store, lost, Intent(revision=3), None)
    else:
        History().grow(0, 5).upload(store, OTHER, partition_count=2, configs=TIERED)
    assert verify() == verify("other") == (1, [("missing", lost.manifest_key)])


@pytest.mark.parametrize("fields", [{}, {"configs": TIERED, "leader_epoch": UNCLAIMED}], ids=["untiered", "restoring"])
def test_a_topic_that_no_leader_uploads_needs_no_further_manifests(store, fields):
    History().grow(0, 5).upload(store, OTHER, partition_count=2, **fields)
    assert verify() == (0, [])


def test_an_intact_store_is_only_read(store):
    store.requests.clear()
    done = run("remote", "verify", "--store", "file:///made-up", "--strict")
    assert (done.code, done.err) == (0, "Objects: 20 intact, 0 missing, 0 damaged, 0 unlisted.\n")
    assert f"offsets 0 to {store.manifest.end_offset - 1} in 4 segments" in done.out
    assert {operation for operation, _ in store.requests} == {"get", "get_range", "keys", "folders"}


@pytest.mark.parametrize("harm", ["flipped", "truncated", "deleted"])
def test_harm_to_any_object_is_found(store, harm):
    intact = dict(store.objects)
    for key, data in intact.items():
        store.objects = dict(intact)
        if harm == "flipped":
            store.damage(key, len(data) // 2)
        elif harm == "truncated":
            store.objects[key] = data[:-1]
        else:
            del store.objects[key]
        expected = "missing" if harm == "deleted" else "damaged", key
        if key.endswith(".json"):
            is_lost = key == PLACE.manifest_key and harm == "deleted"
            expected = ("missing", PLACE.data_prefix) if is_lost else ("damaged", PLACE.manifest_key)
        assert verify() == (1, [expected])


def test_all_findings_are_reported_and_topics_can_be_selected(store):
    History().grow(1, 5).upload(store, OTHER)
    parts = [key for key in store.objects if key.startswith(PLACE.data_prefix) and key.endswith(".log")]
    store.delete(parts)
    assert verify() == verify("t") == (1, [("missing", key) for key in parts])
    assert verify("other") == (0, [])


def test_unlisted_objects_fail_only_a_strict_run(store):
    keys = sorted([PLACE.key("abandoned", "00000.log"), PLACE.key(store.manifest.segments[0].name, "00009.log")])
    for key in keys:
        store.put(key, b"x")
    findings = [("unlisted", key) for key in keys]
    assert (verify(), verify("--strict")) == ((0, findings), (1, findings))


def test_displaced_segments_are_verified(store):
    manifest, chance = store.manifest, SystemChance()
    kept = manifest.ending_by(manifest.segments[1].end_offset)
    displace(store, PLACE, 1, manifest.starting_at(kept.end_offset))
    manifest_format.save(store, PLACE, kept, store.get(PLACE.manifest_key).version, chance)
    assert verify("--strict") == (0, [])
    store.damage(key := PLACE.key(manifest.segments[-1].name, "snapshot"))
    assert verify() == (1, [("damaged", key)])


@pytest.mark.parametrize("change", ["retention", "deletion"])
def test_a_change_before_any_request_is_no_finding(store, change):
    History().grow(1, 5).upload(store, OTHER)
    intact = dict(store.objects)
    store.requests.clear()
    verify()
    for number in range(1, len(store.requests) + 1):
        store.objects, store.requests = dict(intact), []

        def before(operation, key, number=number):
            if len(store.requests) == number and change == "retention":
                expire(store, PLACE, store.manifest.segments[0].end_offset)
            elif len(store.requests) == number:
                store.delete([PLACE.manifest_key, *store.keys(PLACE.data_prefix)])

        store.before = before
        assert verify("--strict") == (0, []), number


@pytest.mark.parametrize(
    ("arguments", "text"),
    [(["u"], "no manifest of u"), (["--cluster-id", "c"], "no manifests of cluster c"), ([], "the store is down")],
)
def test_nothing_to_verify_is_a_failure(store, arguments, text):
    store.is_down = not arguments
    done = run("remote", "verify", "--store", "file:///made-up", *arguments)
    assert done.code == 1
    assert text in done.err


def test_the_settings_come_from_a_brokers_file(tmp_path):
    History().grow(0, 5).upload(open_store(tmp_path.as_uri(), {}))
    file = tmp_path / "server.properties"
    file.write_text(
        "ssl.key.password=${file:/not/here:key}\nodradek.remote.store=${env:STORE}\nconfig.providers=env\n"
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
    )
    assert run("remote", "verify", "--store-config", str(file), environment={"STORE": tmp_path.as_uri()}).code == 0
    for arguments, text in [
        (["--store-config", str(file)], "cannot be resolved"),
        (["--store", "ftp://a"], "must be s3://"),
        ([], "specify the store's URL"),
    ]:
        done = run("remote", "verify", *arguments)
        assert (done.code, text in done.err) == (2, True)


def test_a_folder_without_a_scheme_is_answered_with_its_url(tmp_path, monkeypatch):
    folder = tmp_path / "my store"
    folder.mkdir()
    History().grow(0, 5).upload(open_store(folder.as_uri(), {}))
    monkeypatch.chdir(tmp_path)
    for given in ("my store", str(folder), "file://my store", "file:./my store"):
        done = run("remote", "verify", "--store", given)
        assert (done.code, done.err.split()[-1]) == (2, folder.resolve().as_uri())
    assert run("remote", "verify", "--store", done.err.split()[-1]).code == 0


def test_a_store_without_manifests_is_named(tmp_path):
    done = run("remote", "verify", "--store", tmp_path.as_uri())
    assert done.code == 1
    assert f"the store {tmp_path.as_uri()} has no manifests" in done.err
