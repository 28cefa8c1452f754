"""Offers the client's operations as coroutines.

Example:
    async with lastmile.aio.Client(lastmile.connect("payments")) as client:
        signed = await client.sign("payments/jwt", b"order 4711")
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import itertools
import threading
import time
from collections.abc import Buffer, Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Concatenate, Self

from lastmile._cache import ONLY_HITS, CacheMissError
from lastmile._caller import CANCELLED
from lastmile._client import Client as Blocking
from lastmile._errors import LastmileError, invalid_request
from lastmile._fork import RESET_IN_CHILD

__all__ = ["Client"]

# The cipher takes less time for this much than the loop needs to hand a call to a thread.
_MAX_BYTES_ON_LOOP = 64 * 1024
# A run of cache hits must let other tasks run, but a turn of the loop costs about as much as a hit.
_CALLS_PER_TURN = 16


def _awaitable[**P, T](
    method: Callable[Concatenate[Blocking, P], T],
) -> Callable[Concatenate[Client, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def operation(self: Client, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        call = functools.partial(method, self._client, *arguments, **keywords)
        return await self._run(call, keywords.get("timeout"))

    return operation


def _awaitable_with_cache[**P, T](
    method: Callable[Concatenate[Blocking, P], T],
) -> Callable[Concatenate[Client, P], Coroutine[Any, Any, T]]:
    """Serves a small value on the loop if its data key is cached, because a thread would cost more than the work."""
    in_thread = _awaitable(method)

    @functools.wraps(method)
    async def operation(self: Client, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        if self._client._cache is None or self._is_closed or not _are_small((*arguments, *keywords.values())):
            return await in_thread(self, *arguments, **keywords)
        if next(self._calls_on_loop) % _CALLS_PER_TURN == 0:
            await asyncio.sleep(0)
        token = ONLY_HITS.set(True)
        try:
            return method(self._client, *arguments, **keywords)
        except CacheMissError:
            pass
        finally:
            ONLY_HITS.reset(token)
        return await in_thread(self, *arguments, **keywords)

    return operation


def _are_small(arguments: Iterable[object]) -> bool:
    try:
        size = sum(memoryview(value).nbytes for value in arguments if isinstance(value, Buffer))
    except TypeError, ValueError:
        # The call reports which argument is unusable.
        return False
    return size <= _MAX_BYTES_ON_LOOP


class Client:
    """Runs a client's calls in threads of its own, because the loop's executor also resolves names.

    At most `max_calls` run at once. The others wait, within their timeouts. A cancelled call makes no further attempt,
    but the one that has begun may still use the key.
    """

    def __init__(self, client: Blocking, *, max_calls: int = 128) -> None:
        if not isinstance(client, Blocking):
            raise invalid_request("`client` must be the result of `lastmile.connect`")
        if not isinstance(max_calls, int) or max_calls < 1:
            raise invalid_request("`max_calls` must be a whole number above 0")
        self._client = client
        self._max_calls = max_calls
        self._is_closed = False
        self._calls_on_loop = itertools.count()
        self.after_fork()
        RESET_IN_CHILD.add(self)

    def after_fork(self) -> None:
        """Starts without threads. The library calls this in each forked child."""
        self._threads = ThreadPoolExecutor(self._max_calls, "lastmile-call")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Also closes the wrapped client, which waits for calls in flight. Later calls fail with CLIENT_CLOSED."""
        self._is_closed = True
        self._threads.shutdown(wait=False)
        await asyncio.shield(asyncio.to_thread(self._client.close))

    sign = _awaitable(Blocking.sign)
    verify = _awaitable(Blocking.verify)
    sign_jwt = _awaitable(Blocking.sign_jwt)
    encrypt = _awaitable(Blocking.encrypt)
    decrypt = _awaitable(Blocking.decrypt)
    re_encrypt = _awaitable(Blocking.re_encrypt)
    seal = _awaitable_with_cache(Blocking.seal)
    open = _awaitable_with_cache(Blocking.open)
    rewrap = _awaitable(Blocking.rewrap)
    generate_data_key = _awaitable(Blocking.generate_data_key)
    mac = _awaitable(Blocking.mac)
    verify_mac = _awaitable(Blocking.verify_mac)
    get_public_key = _awaitable(Blocking.get_public_key)
    get_key_set = _awaitable(Blocking.get_key_set)
    call = _awaitable(Blocking.call)

    async def _run[T](self, call: Callable[..., T], timeout: object) -> T:
        if self._is_closed:
            raise LastmileError("CLIENT_CLOSED", "the client was closed")
        deadline = self._client._caller.deadline(timeout)
        cancelled = threading.Event()

        def work() -> T:
            CANCELLED.set(cancelled)
            return call(timeout=deadline - time.monotonic())

        job = self._threads.submit(contextvars.copy_context().run, work)
        result = asyncio.wrap_future(job)
        try:
            await asyncio.wait([result], timeout=deadline - time.monotonic())
            # A call that has begun reports its own timeout, and whether it used the key.
            if job.cancel():
                raise LastmileError("DEADLINE_EXCEEDED", "the deadline passed while `max_calls` other calls ran")
            return await result
        finally:
            cancelled.set()
            result.cancel()
