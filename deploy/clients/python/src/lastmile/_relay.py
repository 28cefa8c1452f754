"""Joins one plaintext connection from grpcio, which can only dial an address, to a verified TLS connection."""

import contextlib
import os
import shutil
import socket
import struct
import sys
import time
import weakref

from lastmile._fork import RESET_IN_CHILD
from lastmile._green import start_thread
from lastmile._scratch import private_directory
from lastmile._tls import CHUNK_BYTES, TlsStream

# The broker does not keep a connection that stays silent after its handshake either.
_ACCEPT_SECONDS = 5.0
_POLL_SECONDS = 0.1
_UCRED = struct.Struct("iII")


class Relay:
    """Whoever connects to `address` has the workload's identity, so the socket is in a private directory.

    Nobody else may take the address before `close`, because gRPC dials it again after a GOAWAY. On Linux it leads
    through a descriptor of the directory, which can therefore be removed as soon as gRPC has connected.
    """

    def __init__(self, broker: TlsStream) -> None:
        self._broker = broker
        self._local: socket.socket | None = None
        self._is_cut = False
        self._is_linux = sys.platform == "linux"
        directory = private_directory()
        self._remove_directory = weakref.finalize(self, _remove, directory, os.getpid())
        descriptor = os.open(directory, os.O_RDONLY)
        self._close_directory = weakref.finalize(self, os.close, descriptor)
        # Descriptors are reused, so the socket's name is unique too.
        name = os.path.basename(directory)
        path = f"/proc/self/fd/{descriptor}/{name}" if self._is_linux else f"{directory}/{name}"
        self.address = f"unix:{path}"
        self._listener = socket.socket(socket.AF_UNIX)
        RESET_IN_CHILD.add(self)
        self._listener.bind(path)
        self._listener.listen()

    def run(self) -> None:
        """Copies in both directions until the connection ends. Blocking sends pass on the back-pressure."""
        with self._listener:
            local = self._local = self._accept()
        if self._is_linux:
            self._remove_directory()
        if local is None:
            return
        responses = start_thread("lastmile-relay", lambda: self._copy_responses(local))
        self._copy_requests(local)
        self.cut()
        responses.join()

    def cut(self) -> None:
        """Makes `run` return, and fails the calls in flight. Any thread may call it."""
        self._is_cut = True
        shut_down(self._broker.socket)
        if self._local is not None:
            shut_down(self._local)

    def close(self) -> None:
        """Releases the address. The gRPC channel must be closed first."""
        self.after_fork()
        self._remove_directory()

    def after_fork(self) -> None:
        """Closes this process's descriptors. Unlike a shutdown, that does not affect another process."""
        self._listener.close()
        self._close_directory()
        if self._local is not None:
            self._local.close()

    def _accept(self) -> socket.socket | None:
        self._listener.settimeout(_POLL_SECONDS)
        deadline = time.monotonic() + _ACCEPT_SECONDS
        while not self._is_cut and time.monotonic() < deadline:
            with contextlib.suppress(TimeoutError):
                peer, _ = self._listener.accept()
                if self._is_own(peer):
                    peer.settimeout(None)
                    return peer
                peer.close()
        return None

    def _is_own(self, peer: socket.socket) -> bool:
        """Also keeps out the same user's other processes. Sandboxes such as gVisor fake the answer."""
        if not self._is_linux:
            return True
        pid: int = _UCRED.unpack(peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))[0]
        return pid == os.getpid()

    def _copy_requests(self, local: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := local.recv(CHUNK_BYTES):
                # Keep reading after a failure, so that gRPC still takes the responses that have arrived.
                with contextlib.suppress(OSError):
                    self._broker.send(data)

    def _copy_responses(self, local: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := self._broker.receive():
                local.sendall(data)
        shut_down(self._broker.socket)
        shut_down(local, socket.SHUT_WR)


def shut_down(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    """Wakes the threads that wait on the socket. It may be closed already."""
    with contextlib.suppress(OSError):
        connection.shutdown(how)


def _remove(directory: str, owner: int) -> None:
    # A forked child runs the finalizer too when it exits.
    if os.getpid() == owner:
        shutil.rmtree(directory, ignore_errors=True)
