"""Chooses the connection for each attempt: it replaces connections, fails over, and picks up renewed certificates."""

import math
import threading
import time
from collections.abc import Callable

from google.protobuf.message import Message

from lastmile._attestation import Attester
from lastmile._connection import Connection
from lastmile._errors import LastmileError, Retryable, copy_of
from lastmile._fork import GATE, RESET_IN_CHILD
from lastmile._green import check_patches, prepare_grpc, uses_greenlets
from lastmile._identity import Identity
from lastmile._profile import Profile
from lastmile._retry import RANDOM

# With several targets, the first connect timeout. It doubles after each failure.
_SHORT_CONNECT_SECONDS = 1.0
_LONG_CONNECT_SECONDS = 10.0
# The least time between failovers, in case every broker returns the same error.
_FAILOVER_SECONDS = 1.0
# How long `close` waits for the attempts in flight. It equals a call's default timeout.
_CLOSE_SECONDS = 5.0
# Errors that may affect only one broker.
_FAILOVER_REASONS = ("STATE_UNAVAILABLE", "AUDIT_UNAVAILABLE", "TOKEN_UNREACHABLE", "DEADLINE_EXCEEDED")
# Errors that a new credential may cure. CREDENTIAL_FROZEN is not among them, so that the caller sees it.
_STALE_REASONS = [f"CREDENTIAL_{fault}" for fault in ("MISSING", "INVALID", "EXPIRED", "REVOKED", "WRONG_HOLDER")]


class Transport:
    """Uses one broker at a time, and does not dial before the first attempt."""

    def __init__(self, profile: Profile, load_identity: Callable[[], Identity]) -> None:
        self._profile = profile
        self._load_identity = load_identity
        self._is_closed = False
        self.after_fork()
        RESET_IN_CHILD.add(self)

    def after_fork(self) -> None:
        """Starts without connections, with new locks and at a random target. The identity stays."""
        self._changed = threading.Condition()
        self._has_green_lock = uses_greenlets()
        self._current: tuple[Connection, Attester] | None = None
        self._connections: list[Connection] = []
        # For each attempt that `close` waits for, the event of its end and the ID of its thread.
        self._awaited: dict[threading.Event, int] = {}
        self._target_index = RANDOM.randrange(len(self._profile.targets))
        self._connect_seconds = _SHORT_CONNECT_SECONDS
        self._failed_over_at = -math.inf

    def attempt[Response: Message](
        self, path: str, request: Message, kind: type[Response], deadline: float
    ) -> Response:
        """Sends the request at most once."""
        ended = threading.Event()
        if not getattr(request, "wait_for_approval", False):
            self._awaited[ended] = threading.get_ident()
        try:
            return self._attempt(path, request, kind, deadline)
        finally:
            self._awaited.pop(ended, None)
            ended.set()

    def _attempt[Response: Message](
        self, path: str, request: Message, kind: type[Response], deadline: float
    ) -> Response:
        connection, attester = self._route()
        connection.wait_until_open(deadline)
        credential = ""
        try:
            credential = attester.credential(deadline)
            return connection.call(path, request, kind, deadline, credential)
        except LastmileError as error:
            if self._is_closed and error.reason == "CONNECTION_LOST":
                raise LastmileError("CLIENT_CLOSED", "the client was closed", error.performed) from None
            if credential and error.reason in _STALE_REASONS:
                attester.discard(credential)
                raise copy_of(error, error.performed, Retryable) from None
            if self._is_cured_by_renewal(error, connection):
                connection.retire()
                raise copy_of(error, "no", Retryable) from None
            self._leave_if_failing(error, connection)
            raise

    def sleep(self, seconds: float) -> None:
        """Returns early if the client is closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed, seconds)

    def close(self) -> None:
        """Refuses new attempts, gives those in flight time to finish, and then ends every connection."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        try:
            self._wait_for_attempts()
        finally:
            for connection in self._connections:
                connection.close()

    def abandon(self) -> None:
        """Like `close`, for the garbage collector: it takes no lock and does not wait."""
        for connection in self._connections:
            connection.abandon()

    def _wait_for_attempts(self) -> None:
        deadline = time.monotonic() + _CLOSE_SECONDS
        for ended, thread in self._awaited.copy().items():
            # A signal handler may run in the thread of a call, which cannot end before the handler does.
            if thread != threading.get_ident():
                ended.wait(deadline - time.monotonic())

    def _route(self) -> tuple[Connection, Attester]:
        GATE.claim()
        prepare_grpc()
        if uses_greenlets() and not self._has_green_lock:
            # A lock from before gevent's patch would admit every greenlet at once.
            self._changed = threading.Condition()
            self._has_green_lock = True
        with self._changed:
            if self._is_closed:
                raise LastmileError("CLIENT_CLOSED", "the client was closed")
            if self._current is None or self._current[0].is_retired:
                connection = self._open_connection()
                self._connections = [other for other in self._connections if not other.has_ended()] + [connection]
                self._current = (connection, Attester(connection, self._profile.tokens))
            return self._current

    def _open_connection(self) -> Connection:
        check_patches()
        if self._current is not None and self._current[0].failure is not None:
            self._target_index += 1
            self._connect_seconds = min(2 * self._connect_seconds, _LONG_CONNECT_SECONDS)
        else:
            self._connect_seconds = _SHORT_CONNECT_SECONDS
        targets = self._profile.targets
        timeout = self._connect_seconds if len(targets) > 1 else _LONG_CONNECT_SECONDS
        target = targets[self._target_index % len(targets)]
        return Connection(target, self._profile.broker_id, self._load_identity, timeout)

    def _is_cured_by_renewal(self, error: LastmileError, connection: Connection) -> bool:
        if error.performed != "no" or not error.reason.startswith(("SVID_", "CREDENTIAL_FROZEN")):
            return False
        return self._load_identity().chain != connection.identity.chain

    def _leave_if_failing(self, error: LastmileError, connection: Connection) -> None:
        if error.reason in ("BROKER_UNREACHABLE", "CONNECTION_LOST"):
            connection.retire()
        if error.reason not in _FAILOVER_REASONS:
            return
        # A single target may be a load balancer, but only STATE_UNAVAILABLE shows that there is a cluster.
        if len(self._profile.targets) == 1 and error.reason != "STATE_UNAVAILABLE":
            return
        with self._changed:
            if connection.is_retired or time.monotonic() - self._failed_over_at < _FAILOVER_SECONDS:
                return
            self._failed_over_at = time.monotonic()
            self._target_index += 1
            connection.retire()
