"""Reuses data keys for a limited time and number of uses.

All clients behave alike. deploy/clients/data-key-cache.json has the cases.
"""

import contextvars
import math
import threading
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field

from lastmile._errors import LastmileError, copy_of, invalid_request
from lastmile._fork import RESET_IN_CHILD
from lastmile._green import start_thread
from lastmile._results import LogPosition

_MAX_CACHED_KEYS = 1000

ONLY_HITS = contextvars.ContextVar("only_hits", default=False)
"""While this is set, `seal` and `open` raise `CacheMissError` instead of waiting for the broker."""


class CacheMissError(Exception):
    """The call has had no effect, and must be repeated without `ONLY_HITS`."""


@dataclass(frozen=True, kw_only=True)
class DataKeyCacheLimits:
    """The limits of each cached data key.

    Attributes:
        max_age: The seconds from the request for the key to its last use.
        max_uses: The number of values that one answer of the broker may seal or open.
    """

    max_age: float
    max_uses: int

    def __post_init__(self) -> None:
        if type(self.max_age) not in (int, float) or not 0 < self.max_age < math.inf:
            raise invalid_request("`max_age` must be a finite number of seconds above 0")
        if type(self.max_uses) is not int or self.max_uses < 1:
            raise invalid_request("`max_uses` must be a whole number above 0")


@dataclass(frozen=True, repr=False)
class FetchedKey:
    """The broker's answer for `seal` or `open`. Unless `is_shared`, it may serve only the call that fetched it."""

    plaintext: bytes
    wrapped: bytes
    envelope_version: int
    version: int
    log: LogPosition
    is_shared: bool


type Fetch = Callable[[bool], FetchedKey]
"""Asks the broker. The argument says if the cache wants to keep the key."""


def _read_clocks() -> tuple[float, float]:
    """The monotonic clock stops while the machine is suspended, and the wall clock can be set back, so both count."""
    return time.monotonic(), time.time()


@dataclass(eq=False, repr=False)
class _Entry:
    """One request to the broker. It ends with neither `key` nor `error` if its own caller's time ran out."""

    scope: Hashable
    asked_at: tuple[float, float]
    # A call takes its use before the key arrives, so that a burst sends all the requests that it needs at once.
    uses_left: int
    answered: threading.Event = field(default_factory=lambda: threading.Event())
    key: FetchedKey | None = None
    error: LastmileError | None = None


class DataKeyCache:
    """Python cannot overwrite `bytes`, so a key that leaves the cache is only freed."""

    def __init__(self, limits: DataKeyCacheLimits) -> None:
        self._limits = limits
        self._is_closed = False
        self.after_fork()
        RESET_IN_CHILD.add(self)

    def after_fork(self) -> None:
        """Starts empty, because each child would otherwise get all the uses that the parent has left."""
        # Nothing waits under this lock, so it also suits greenlets that were patched in later.
        self._lock = threading.RLock()
        # Oldest first.
        self._entries: dict[Hashable, _Entry] = {}
        # Set while a thread expires the entries. The event wakes it.
        self._expiry: threading.Event | None = None

    def get(self, scope: Hashable, deadline: float, fetch: Fetch) -> FetchedKey:
        """`scope` has everything that the broker decides on. `deadline` is a value of `time.monotonic`."""
        if ONLY_HITS.get():
            return self._take_hit(scope)
        while not self._is_closed:
            entry, is_first = self._take_use(scope)
            if is_first:
                return self._fetch_first(entry, fetch)
            if entry.key is None and not entry.answered.wait(deadline - time.monotonic()):
                raise LastmileError("DEADLINE_EXCEEDED", "the deadline passed while another call fetched the data key")
            if entry.error is not None:
                raise copy_of(entry.error, entry.error.performed)
            if entry.key is None:
                continue
            if entry.key.is_shared and self._seconds_left(entry) > 0:
                return entry.key
            break
        return fetch(False)

    def close(self) -> None:
        """Drops every key. Later calls go to the broker."""
        with self._lock:
            self._is_closed = True
            self._entries.clear()
            expiry = self._expiry
        if expiry is not None:
            expiry.set()

    def _take_hit(self, scope: Hashable) -> FetchedKey:
        with self._lock:
            entry = self._entries.get(scope)
            if entry is None or entry.key is None:
                raise CacheMissError
            if not entry.key.is_shared or self._seconds_left(entry) <= 0:
                raise CacheMissError
            self._charge(entry)
            return entry.key

    def _take_use(self, scope: Hashable) -> tuple[_Entry, bool]:
        """Also returns True if the entry is new, so that the caller must fetch its key."""
        with self._lock:
            found = self._entries.get(scope)
            entry = found if found is not None and self._seconds_left(found) > 0 else self._add(scope)
            self._charge(entry)
            return entry, entry is not found

    def _charge(self, entry: _Entry) -> None:
        entry.uses_left -= 1
        if entry.uses_left == 0 or self._is_closed:
            self._remove(entry)

    def _add(self, scope: Hashable) -> _Entry:
        self._entries.pop(scope, None)
        if len(self._entries) >= _MAX_CACHED_KEYS:
            del self._entries[next(iter(self._entries))]
        entry = self._entries[scope] = _Entry(scope, _read_clocks(), self._limits.max_uses)
        return entry

    def _remove(self, entry: _Entry) -> None:
        with self._lock:
            if self._entries.get(entry.scope) is entry:
                del self._entries[entry.scope]

    def _fetch_first(self, entry: _Entry, fetch: Fetch) -> FetchedKey:
        try:
            self._start_expiry()
            entry.key = fetch(self._limits.max_uses > 1)
            return entry.key
        except LastmileError as error:
            if error.reason != "DEADLINE_EXCEEDED":
                entry.error = copy_of(error, error.performed)
            raise
        finally:
            if entry.key is None or not entry.key.is_shared:
                self._remove(entry)
            entry.answered.set()

    def _seconds_left(self, entry: _Entry) -> float:
        monotonic, wall = _read_clocks()
        return self._limits.max_age - max(monotonic - entry.asked_at[0], wall - entry.asked_at[1])

    def _start_expiry(self) -> None:
        with self._lock:
            if self._expiry is not None:
                return
            woken = self._expiry = threading.Event()
        start_thread("lastmile-cache", lambda: self._expire(woken))

    def _expire(self, woken: threading.Event) -> None:
        """Drops each key at its age, even if no call follows. Ends once the cache is empty."""
        while True:
            with self._lock:
                oldest = next(iter(self._entries.values()), None)
                if oldest is None:
                    self._expiry = None
                    return
                seconds = self._seconds_left(oldest)
                if seconds <= 0:
                    self._remove(oldest)
                # The wait must not keep the key alive.
                del oldest
            woken.wait(min(seconds, threading.TIMEOUT_MAX))
