"""Lets the library run where gevent has replaced threads with greenlets.

The relay is then a greenlet too, so a call that blocked inside grpcio would never be sent.
"""

import functools
import importlib
import os
import sys
import threading
from collections.abc import Callable, Sequence

import grpc

from lastmile._errors import invalid_request


def uses_greenlets() -> bool:
    """The answer can change after `connect`, because gunicorn patches a worker after `--preload`."""
    return _is_patched("threading")


def check_patches() -> None:
    """Raises an error under patches with which a new connection would hang. An earlier one has native sockets."""
    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet is not None and eventlet.is_monkey_patched("thread"):
        raise invalid_request("grpcio cannot run under eventlet; use gevent or threads")
    if _is_patched("socket") != _is_patched("threading"):
        raise invalid_request("gevent must patch both sockets and threads; call `monkey.patch_all()` with its defaults")


def prepare_grpc() -> None:
    """Makes grpcio yield to other greenlets."""
    if uses_greenlets():
        _init_gevent()


def start_thread(name: str, work: Callable[[], None]) -> threading.Thread:
    """Starts a daemon thread."""
    owner = os.getpid()

    def run() -> None:
        try:
            work()
        finally:
            # A greenlet goes on in a forked child, where `threading` has forgotten it and would report its end.
            if os.getpid() != owner:
                threading.Event().wait()

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    return thread


def open_channel(address: str, options: Sequence[tuple[str, object]] = ()) -> grpc.Channel:
    """Opens a channel that grpcio does not count. Close it with `close_channel`.

    While it counts any channel under gevent, a native thread waits for credential plugins, which ours do not have.
    A child that is forked during that wait hangs when it exits.
    """
    channel = grpc.insecure_channel(address, options)
    _count_channel("gevent_decrement_channel_count")
    return channel


def close_channel(channel: grpc.Channel) -> None:
    """Closes the result of `open_channel`, and leaves the count of other code's channels as it is."""
    _count_channel("gevent_increment_channel_count")
    channel.close()


def _count_channel(function: str) -> None:
    # These names are private to grpcio, so a later release may lack them.
    native = sys.modules.get("grpc._cython.cygrpc")
    if getattr(native, "g_gevent_activated", False) and hasattr(native, function):
        getattr(native, function)()


def _is_patched(module: str) -> bool:
    # Another thread may still be importing gevent.
    is_module_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return is_module_patched is not None and bool(is_module_patched(module))


@functools.cache
def _init_gevent() -> None:
    importlib.import_module("grpc.experimental.gevent").init_gevent()
