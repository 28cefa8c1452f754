"""One connection to one broker: its TLS stream, its relay and its gRPC channel. It never reconnects."""

import contextlib
import functools
import os
import socket
import threading
import time
from collections.abc import Callable

import grpc
from google.protobuf.message import Message

from lastmile._errors import LastmileError, copy_of, from_rpc_error
from lastmile._fork import GATE
from lastmile._green import close_channel, open_channel, start_thread, uses_greenlets
from lastmile._identity import Identity
from lastmile._profile import Target
from lastmile._relay import Relay, shut_down
from lastmile._tls import dial

# Without a service configuration, gRPC retries only the calls that the broker has provably not seen.
_CHANNEL_OPTIONS = (
    ("grpc.default_authority", "localhost"),
    ("grpc.primary_user_agent", "lastmile-client-python/0.10.0"),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
)

# A forked child leaves the channels that it inherits in this set, so that it never closes them.
_OPEN_CHANNELS: set[grpc.Channel] = set()


@functools.cache
def _keep_grpc_initialised() -> grpc.Channel:
    """gRPC shuts down in the background after its last channel, which a fork could interrupt. This one never dials."""
    return open_channel("unix:/dev/null")


def _invoke[Response: Message](
    method: grpc.UnaryUnaryMultiCallable[Message, Response],
    request: Message,
    timeout: float,
    metadata: tuple[tuple[str, str], ...],
) -> Response:
    if not uses_greenlets():
        return method(request, timeout=timeout, metadata=metadata)
    # Each blocking call would hold one of the ten threads in which gevent also resolves names. Futures share one.
    future = method.future(request, timeout=timeout, metadata=metadata)
    try:
        return future.result()
    finally:
        # The greenlet may have been killed, or have reached a `gevent.Timeout`.
        future.cancel()


class Connection:
    """Its own thread dials, relays and cleans up, so that each caller waits only until its own deadline."""

    def __init__(self, target: Target, broker_id: str, load_identity: Callable[[], Identity], timeout: float) -> None:
        self.is_retired = False
        self.failure: LastmileError | None = None
        self.identity: Identity
        self._channel: grpc.Channel
        self._relay: Relay | None = None
        self._dialling: socket.socket | None = None
        self._calls = 0
        self._owner = os.getpid()
        self._changed = threading.Condition()
        self._thread = start_thread("lastmile-connection", lambda: self._run(target, broker_id, load_identity, timeout))

    def wait_until_open(self, deadline: float) -> None:
        """Returns once `identity` is set and `call` may be used. Its errors have `performed: no`."""
        with self._changed:
            self._changed.wait_for(lambda: self._relay or self.is_retired, deadline - time.monotonic())
            if self.failure is not None:
                raise copy_of(self.failure, "no")
            self._check_usable(deadline)

    def call[Response: Message](
        self, path: str, request: Message, kind: type[Response], deadline: float, credential: str = ""
    ) -> Response:
        """Makes one attempt. `path` is such as `KeyUse/Sign`, and `deadline` is a value of `time.monotonic`."""
        with GATE.enter(self.interrupt, deadline):
            with self._changed:
                self._check_usable(deadline)
                self._calls += 1
            try:
                return self._send(f"/lastmile.v1.{path}", request, kind, deadline, credential)
            finally:
                with self._changed:
                    self._calls -= 1
                    self._cut_if_unused()

    def retire(self) -> None:
        """Refuses new calls, and ends the connection after those in flight."""
        with self._changed:
            self.is_retired = True
            self._cut_if_unused()

    def interrupt(self) -> None:
        """Ends the connection now. The calls in flight fail with CONNECTION_LOST."""
        with self._changed:
            self.retire()
            self._cut()

    def close(self) -> None:
        """Interrupts the connection, and waits for its resources. The thread of an ended dial cleans up later."""
        self.interrupt()
        if self._relay is not None:
            # A signal handler may run in the thread of a call, which cannot end before the handler does.
            self._thread.join(timeout=2)

    def abandon(self) -> None:
        """Ends a connection that no caller can reach. It takes no lock, so a finalizer may call it in any thread."""
        self.is_retired = True
        self._cut()

    def has_ended(self) -> bool:
        """Returns True once no call can be in flight."""
        return not self._thread.is_alive()

    def _send[Response: Message](
        self, path: str, request: Message, kind: type[Response], deadline: float, credential: str
    ) -> Response:
        metadata = (("lastmile-credential", credential),) if credential else ()
        try:
            return _invoke(
                self._channel.unary_unary(path, type(request).SerializeToString, kind.FromString),
                request,
                deadline - time.monotonic(),
                metadata,
            )
        except grpc.RpcError as error:
            failure = from_rpc_error(error)
        # Raised here, it refers to no object of gRPC, whose finalizer could run outside the gate.
        raise failure

    def _check_usable(self, deadline: float) -> None:
        if self.is_retired or self._is_inherited():
            raise LastmileError("BROKER_UNREACHABLE", "the connection to the broker has ended")
        if self._relay is None or time.monotonic() >= deadline:
            raise LastmileError("DEADLINE_EXCEEDED", "the deadline passed before the request was sent")

    def _is_inherited(self) -> bool:
        """Unlike threads, greenlets go on in a forked child, where they must not touch the parent's channel."""
        return os.getpid() != self._owner

    def _cut(self) -> None:
        if self._relay is not None:
            self._relay.cut()
        elif self._dialling is not None and not self._is_inherited():
            shut_down(self._dialling)

    def _note_socket(self, dialling: socket.socket) -> None:
        # In this order, either `_cut` sees the socket or this sees the flag.
        self._dialling = dialling
        if self.is_retired:
            raise LastmileError("BROKER_UNREACHABLE", "the connection to the broker has ended")

    def _cut_if_unused(self) -> None:
        self._changed.notify_all()
        if self.is_retired and self._calls == 0 and self._relay is not None:
            self._relay.cut()

    def _run(self, target: Target, broker_id: str, load_identity: Callable[[], Identity], timeout: float) -> None:
        try:
            self.identity = load_identity()
            stream = dial(target, broker_id, self.identity, timeout, self._note_socket)
            with stream.socket, contextlib.closing(Relay(stream)) as relay:
                self._serve(relay)
        except LastmileError as error:
            self.failure = error
        except OSError as error:
            self.failure = LastmileError("BROKER_UNREACHABLE", f"cannot relay to {target.text}: {error}")
        finally:
            self.retire()

    def _serve(self, relay: Relay) -> None:
        with GATE.enter():
            _keep_grpc_initialised()
            self._channel = open_channel(relay.address, _CHANNEL_OPTIONS)
            _OPEN_CHANNELS.add(self._channel)
        with self._changed:
            self._relay = relay
            self._cut_if_unused()
        try:
            relay.run()
        finally:
            if not self._is_inherited():
                self._close_channel()

    def _close_channel(self) -> None:
        with self._changed:
            self.interrupt()
            self._changed.wait_for(lambda: self._calls == 0)
        with GATE.enter():
            close_channel(self._channel)
            _OPEN_CHANNELS.remove(self._channel)
            del self._channel
