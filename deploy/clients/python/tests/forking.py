"""The programs of test_fork.py. They run in their own process, because a gRPC server must not fork."""

import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

import lastmile

scenario, instance, target = sys.argv[1:]
client = lastmile.connect("app", instance=instance, timeout=120)


def in_child(work):
    """Unlike multiprocessing, the child runs the interpreter's whole shutdown."""
    sys.stdout.flush()
    pid = os.fork()
    if pid == 0:
        work()
        client.close()
        sys.exit(0)
    assert os.waitpid(pid, 0)[1] == 0


def sign():
    message = os.urandom(8)
    assert client.sign("k", message).signature == message


def under_load():
    stopped = threading.Event()
    errors = []

    def keep_calling():
        try:
            while not stopped.is_set():
                client.decrypt("k", b"LMc\0\0\0\3")
        except lastmile.LastmileError as error:
            errors.append(error)

    # No call of the parent is interrupted, however slow the machine is.
    lastmile._fork._GRACE_SECONDS = 120
    in_child(sign)
    threads = [threading.Thread(target=keep_calling) for _ in range(4)]
    for thread in threads:
        thread.start()
    for _ in range(8):
        in_child(sign)
    in_child(lambda: (sign(), in_child(sign)))
    stopped.set()
    for thread in threads:
        thread.join()
    print(errors)


def during_a_wait():
    results = []
    waiting = threading.Thread(target=lambda: results.append(client.mac("k", b"m", wait_for_approval=True).mac))
    waiting.start()
    client.verify("until the wait has begun", b"m", signature=b"s")
    in_child(sign)
    waiting.join()
    print(results)


def during_another_call():
    def report():
        try:
            sign()
        except lastmile.LastmileError as error:
            print(error)
        sys.stdout.flush()
        os._exit(0)

    with grpc.insecure_channel(target) as channel, ThreadPoolExecutor() as pool:
        pool.submit(channel.unary_unary("/never/Answered"), b"", wait_for_ready=True)
        while not lastmile._fork._is_any_thread_in_grpc():
            time.sleep(0.01)
        client.sign("k", b"m")
        in_child(report)
        channel.close()


def with_a_cache():
    limits = lastmile.DataKeyCacheLimits(max_age=3600, max_uses=100)
    with lastmile.connect("app", instance=instance, timeout=120, data_key_cache=limits) as caching:

        def seal_twice():
            caching.seal("k", b"x")
            caching.seal("k", b"x")

        seal_twice()
        in_child(seal_twice)
        seal_twice()


globals()[scenario]()
client.close()
