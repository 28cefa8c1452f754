"""Retries a call with backoff until its deadline, by the rules of the TypeScript SDK."""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from lastmile._errors import LastmileError, Retryable, copy_of

_TRANSIENT_REASONS = ("BUSY", "TOKEN_UNREACHABLE", "AUDIT_UNAVAILABLE", "STATE_UNAVAILABLE", "BROKER_UNREACHABLE")
_BASE_SECONDS = 0.02
_CAP_SECONDS = 1.0
# A retry is late if it has less time than this, and less than the call has already taken.
_LATE_SECONDS = 1.0
# A broker ends a wait at most 2 s before the deadline. With more time left, its own `max_deadline` ended it.
_RESUME_SECONDS = 2.5

RANDOM = random.SystemRandom()
"""Has no state, so an application's seed cannot make its processes retry together."""


def is_retryable(error: LastmileError, is_idempotent: bool) -> bool:
    """Returns True if the error is transient, and the request provably did not run or is idempotent."""
    if error.reason == "APPROVAL_REQUIRED":
        return error.metadata.get("ask_again") == "true"
    is_transient = isinstance(error, Retryable) or error.reason in _TRANSIENT_REASONS
    if error.performed == "no":
        return is_transient
    return is_idempotent and (is_transient or error.reason == "CONNECTION_LOST")


@dataclass
class RetriedCall:
    """What one call remembers between its attempts. `deadline` is a value of `now`."""

    deadline: float
    is_idempotent: bool
    waits_for_approval: bool
    sleep: Callable[[float], object]
    now: Callable[[], float] = time.monotonic
    _retries: int = field(default=0, init=False)
    _may_have_run: bool = field(default=False, init=False)
    _has_resumed_wait: bool = field(default=False, init=False)

    def run[T](self, attempt: Callable[[], T]) -> T:
        """Returns the first result, or raises the last error. That never says `no` if any attempt may have run."""
        started_at = self.now()
        late_retry_cause = None
        while True:
            try:
                return attempt()
            except LastmileError as caught:
                error = caught
            # Jitter can start a retry just before the deadline. An outage must not then appear as DEADLINE_EXCEEDED.
            if late_retry_cause is not None and error.reason == "DEADLINE_EXCEEDED":
                self._may_have_run |= error.performed != "no"
                raise self._reported(late_retry_cause)
            self._back_off(error)
            is_late = self.deadline - self.now() < min(_LATE_SECONDS, self.now() - started_at)
            is_cured = isinstance(error, Retryable) or _refill_seconds(error) is not None
            late_retry_cause = error if is_late and not is_cured else None

    def _back_off(self, error: LastmileError) -> None:
        if _is_approval_open(error):
            self._retries = 0
        if not self._may_retry(error):
            raise self._reported(error)
        jitter = RANDOM.random() * min(_CAP_SECONDS, _BASE_SECONDS * 2 ** min(self._retries, 16))
        seconds = (_refill_seconds(error) or 0) + jitter
        if self.now() + seconds >= self.deadline:
            raise self._reported(error)
        self._may_have_run |= error.performed != "no"
        self._retries += 1
        self.sleep(seconds)

    def _may_retry(self, error: LastmileError) -> bool:
        # The request was rejected or withdrawn between two attempts. Another one would ask the approvers again.
        if self._has_resumed_wait and "cooldown" in error.metadata:
            return False
        if self._resumes_wait(error):
            self._has_resumed_wait = True
            return True
        return _refill_seconds(error) is not None or is_retryable(error, self.is_idempotent)

    def _resumes_wait(self, error: LastmileError) -> bool:
        if not self.waits_for_approval:
            return False
        if not self.is_idempotent and not _is_approval_open(error):
            return False
        if is_retryable(error, is_idempotent=True):
            return True
        is_cut_short = _is_approval_open(error) or error.reason in ("DEADLINE_EXCEEDED", "CANCELLED")
        return is_cut_short and self.deadline - self.now() > _RESUME_SECONDS

    def _reported(self, error: LastmileError) -> LastmileError:
        if self._may_have_run and error.performed == "no":
            return copy_of(error, "unknown")
        return copy_of(error, error.performed)


def _is_approval_open(error: LastmileError) -> bool:
    return error.reason == "APPROVAL_REQUIRED" and error.metadata.get("state") == "open"


def _refill_seconds(error: LastmileError) -> float | None:
    """Returns None for other errors than a rate limit, and for an exhausted budget."""
    if error.reason == "RATE_LIMITED" and error.performed == "no":
        return error.retry_after
    return None
