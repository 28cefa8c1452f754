"""The programs of test_stacks.py. They run in their own process, because gevent patches the whole interpreter."""

import importlib
import os
import socket
import subprocess
import sys

import gevent
from gevent import monkey

scenario, instance = sys.argv[1:]
if scenario not in ("preloaded", "partly_patched_later"):
    monkey.patch_all(thread=scenario != "without_threads")
lastmile = importlib.import_module("lastmile")
client = lastmile.connect("app", instance=instance, timeout=60)


def sign():
    message = os.urandom(8)
    assert client.sign("k", message).signature == message


def sign_concurrently():
    gevent.joinall([gevent.spawn(sign) for _ in range(20)], raise_error=True)


def in_child(work):
    pid = os.fork()
    if pid == 0:
        work()
        sys.exit(0)
    assert os.waitpid(pid, 0)[1] == 0


def beside_waiting_calls():
    waiting = [gevent.spawn(client.mac, "k", b"m") for _ in range(20)]
    client.verify("until all have begun", b"m", signature=b"s")
    socket.getaddrinfo("localhost", 1)
    sign()
    assert not any(call.ready() for call in waiting)
    gevent.killall(waiting)
    client.verify_mac("until all have ended", b"m", mac=b"s", timeout=30)
    client.close()


def preloaded():
    """Follows the order of `gunicorn --preload -k gevent`."""
    sign()
    in_child(lambda: (monkey.patch_all(ssl=False), sign_concurrently()))


def forked():
    sign_concurrently()
    in_child(sign_concurrently)
    # As the manual advises: grpcio aborts a child in which gevent closes its descriptors.
    subprocess.run(["true"], check=True, close_fds=False)
    sign()


def partly_patched_later():
    sign()
    monkey.patch_all(thread=False, ssl=False)
    sign()


def without_threads():
    sign()


globals()[scenario]()
