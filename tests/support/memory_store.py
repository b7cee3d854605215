"""A `Store` in memory, with hooks for failures.

    store = MemoryStore()
    store.is_down = True                      # every request fails
    store.fail("put", "data/", times=2)       # the next two fail and have no effect
    store.lose_response("replace")            # the next one has its effect, and then fails
    store.delay("replace"); ...; store.land() # the next one fails, and has its effect at land()
    store.before = lambda operation, key: ... # may block, raise or change the store
    store.damage(key)                         # flips a bit

`objects` is the content, and `requests` lists every (operation, key).
"""

import hashlib
import threading
from contextlib import suppress

from odradek.log.remote.store.interface import Conflict, NotFound, Store, Stored, StoreError, names_of, names_of_prefix


def version_of(data):
    """As with an ETag, equal content has an equal version."""
    return hashlib.md5(data).hexdigest()


class MemoryStore(Store):
    def __init__(self, objects=None):
        """Stores that are given the same dictionary are clients of one server, for use by one thread at a time."""
        self.objects = {} if objects is None else objects
        self.requests = []
        self.is_down = False
        self.before = self.after = lambda operation, key: None
        self._planned = []
        self._delayed = []
        self._lock = threading.RLock()

    def __repr__(self):
        return "memory://"

    def fail(self, operation=None, containing="", times=1):
        """The next requests of this operation (None: any) whose key contains the text fail without effect."""
        self._planned += [("fail", operation, containing)] * times

    def lose_response(self, operation=None, containing="", times=1):
        self._planned += [("lose", operation, containing)] * times

    def delay(self, operation=None, containing="", times=1):
        self._planned += [("delay", operation, containing)] * times

    def land(self):
        """The delayed requests arrive, in order."""
        with self._lock:
            while self._delayed:
                with suppress(StoreError):
                    self._delayed.pop(0)()

    def damage(self, key, position=-1):
        data = bytearray(self.objects[key])
        data[position] ^= 1
        self.objects[key] = bytes(data)

    def request(self, operation, key, effect):
        """Every call goes through here; `effect()` is what the server does."""
        self.requests.append((operation, key))
        self.before(operation, key)
        with self._lock:
            if self.is_down:
                raise StoreError("the store is down")
            plan = next((each for each in self._planned if each[1] in (None, operation) and each[2] in key), None)
            if plan is not None:
                self._planned.remove(plan)
                if plan[0] == "delay":
                    self._delayed.append(effect)
                elif plan[0] == "lose":
                    with suppress(StoreError):
                        effect()
                raise StoreError(f"{operation} of {key} timed out")
            result = effect()
        self.after(operation, key)
        return result

    def _data(self, key):
        if key not in self.objects:
            raise NotFound(f"{key} does not exist")
        return self.objects[key]

    def get(self, key):
        names_of(key)
        data = self.request("get", key, lambda: self._data(key))
        return Stored(data, version_of(data))

    def get_range(self, key, start, length):
        names_of(key)
        return self.request("get_range", key, lambda: memoryview(self._data(key))[start : start + length])

    def put(self, key, data):
        names_of(key)
        data = bytes(data)
        self.request("put", key, lambda: self.objects.__setitem__(key, data))

    def replace(self, key, data, version):
        def effect():
            if (version_of(self.objects[key]) if key in self.objects else None) != version:
                raise Conflict(f"{key} was changed by another write")
            self.objects[key] = data

        names_of(key)
        data = bytes(data)
        self.request("replace", key, effect)
        return version_of(data)

    def delete(self, keys):
        keys = list(keys)
        for key in keys:
            names_of(key)
        if keys:
            self.request("delete", " ".join(keys), lambda: [self.objects.pop(key, None) for key in keys])

    def _below(self, prefix):
        return sorted(key for key in self.objects if key.startswith(prefix))

    def keys(self, prefix):
        names_of_prefix(prefix)
        yield from self.request("keys", prefix, lambda: self._below(prefix))

    def folders(self, prefix):
        names_of_prefix(prefix)
        rests = [key.removeprefix(prefix) for key in self.request("folders", prefix, lambda: self._below(prefix))]
        return sorted({rest.partition("/")[0] for rest in rests if "/" in rest})

    def close(self):
        pass
