"""What every `Store` must do. A subclass supplies the fixture `store`, which is empty."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.log.remote.store.interface import Conflict, NotFound, StoreError
from odradek.log.remote.store.probe import probe

BAD_KEYS = [
    "",
    "/a",
    "a/",
    "a//b",
    "../a",
    "a/../../b",
    "a/./b",
    ".odradek/lock-0",
    "a\0b",
    "a\\b",
    "a/%2e%2e",
    "a" * 256,
]


class StoreConformance:
    racing_rounds = 10
    many = 20
    lists_emptied_folders = False

    @pytest.mark.parametrize(
        "data", [b"", b"abc", bytearray(b"abc"), memoryview(b"xabcx")[1:4]], ids=["empty", "bytes", "array", "view"]
    )
    def test_an_object_is_read_as_it_was_last_written(self, store, data):
        store.put("a/b/c", b"something longer")
        store.put("a/b/c", data)
        found = store.get("a/b/c").data
        assert (type(found), found) == (bytes, bytes(data))

    def test_a_large_object(self, store):
        data = bytes(range(251)) * 40_000
        store.put("large", data)
        assert store.get("large").data == data
        assert bytes(store.get_range("large", 9_000_001, 1 << 20)) == data[9_000_001:]

    def test_a_range_is_short_only_at_the_end(self, store):
        store.put("a", b"0123456789")
        for start, length in [(0, 10), (3, 4), (3, 0), (9, 1), (7, 100), (10, 1), (50, 5), (0, 1 << 40)]:
            assert bytes(store.get_range("a", start, length)) == b"0123456789"[start : start + length]

    @pytest.mark.parametrize("key", ["missing", "a/missing/b", "a/b/c"])
    def test_a_missing_object_is_not_found(self, store, key):
        store.put("a/b", b"x")
        with pytest.raises(NotFound):
            store.get(key)
        with pytest.raises(NotFound):
            store.get_range(key, 0, 1)

    def test_a_conditional_write_needs_the_current_version(self, store):
        first = store.replace("m/0.json", b"1", None)
        assert store.get("m/0.json") == (b"1", first)
        second = store.replace("m/0.json", b"2", first)
        for outdated in (None, first):
            with pytest.raises(Conflict):
                store.replace("m/0.json", b"3", outdated)
        assert store.get("m/0.json") == (b"2", second)

    def test_a_conditional_write_does_not_bring_back_a_deleted_object(self, store):
        version = store.replace("m/0.json", b"1", None)
        store.delete(["m/0.json"])
        with pytest.raises(Conflict):
            store.replace("m/0.json", b"2", version)
        assert list(store.keys("m/")) == []

    def test_one_of_several_racing_writers_wins(self, store):
        def attempt(data, version):
            try:
                return data, store.replace("race", data, version)
            except Conflict:
                return None

        version = None
        with ThreadPoolExecutor(4) as pool:
            for turn in range(self.racing_rounds):
                attempts = [pool.submit(attempt, b"%d %d" % (turn, writer), version) for writer in range(4)]
                [winner] = filter(None, [each.result() for each in attempts])
                assert store.get("race") == winner
                version = winner[1]

    def test_deletion_is_idempotent(self, store):
        for key in ("a/1", "a/2", "a/3"):
            store.put(key, b"x")
        for keys in (["a/1", "a/never", "b/never", "a/3"], ["a/1"], []):
            store.delete(keys)
        assert list(store.keys("a/")) == ["a/2"]

    def test_listings(self, store):
        keys = ["t/.dot/0", "t/a/0", "t/a/deep/er/1", "t/a_b-C=+/0", "t/ab/0", "t/file", "tt/c/0"]
        for key in keys:
            store.put(key, b"x")
        assert sorted(store.keys("")) == keys
        assert sorted(store.keys("t/")) == keys[:-1]
        assert sorted(store.keys("t/a/")) == keys[1:3]
        assert store.folders("") == ["t", "tt"]
        assert store.folders("t/") == [".dot", "a", "a_b-C=+", "ab"]
        for empty in ("none/", "t/file/"):
            assert (list(store.keys(empty)), store.folders(empty)) == ([], [])

    def test_a_folder_goes_with_its_last_object(self, store):
        store.put("t/a/b/c/0", b"x")
        store.put("t/z/0", b"x")
        store.delete(["t/a/b/c/0"])
        assert list(store.keys("t/")) == ["t/z/0"]
        assert store.folders("t/") in ([["z"], ["a", "z"]] if self.lists_emptied_folders else [["z"]])

    def test_more_keys_than_one_page(self, store):
        keys = [f"many/{number:04}" for number in range(self.many)]
        for key in keys:
            store.put(key, b"x")
        assert sorted(store.keys("many/")) == keys
        store.delete(keys)
        assert list(store.keys("many/")) == []

    @pytest.mark.parametrize("key", BAD_KEYS, ids=lambda key: repr(key[:20]))
    def test_a_key_that_is_not_plain_is_refused(self, store, key):
        for request in (
            lambda: store.get(key),
            lambda: store.get_range(key, 0, 1),
            lambda: store.put(key, b"x"),
            lambda: store.replace(key, b"x", None),
            lambda: store.delete([key]),
            lambda: list(store.keys(key + "/")),
            lambda: store.folders(key + "/"),
        ):
            with pytest.raises(StoreError, match="is not a valid key"):
                request()

    def test_the_probe_passes_and_leaves_nothing(self, store):
        store.put("probes/0", b"left by a probe that was killed")
        probe(store, "0")
        assert list(store.keys("")) == []
