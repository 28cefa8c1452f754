import asyncio
import gc
import inspect
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import IsolatedAsyncioTestCase, mock

from support import TIMEOUT, InstanceTest, refuse

import lastmile
import lastmile.aio


class SilentBrokerTest(InstanceTest):
    """Mac never answers. Verify answers once 20 calls of Mac have begun, and VerifyMac once they have ended."""

    def setUp(self):
        super().setUp()
        self.fake = self.broker()
        self.client = self.connect_pod(self.fake)
        begun = threading.Barrier(21, timeout=TIMEOUT)
        ended = threading.Semaphore(0)

        def mac(_, context):
            gone = threading.Event()
            context.add_callback(gone.set)
            begun.wait()
            gone.wait()
            ended.release()
            return {}

        self.fake.answers["Mac"] = mac
        self.fake.answers["Verify"] = lambda *_: {"valid": True, "version": begun.wait()}
        self.fake.answers["VerifyMac"] = lambda *_: {"valid": all(ended.acquire(timeout=TIMEOUT) for _ in range(20))}


class GeventTest(SilentBrokerTest):
    def run_program(self, scenario):
        command = [sys.executable, "-W", "ignore:This process", Path(__file__).with_name("green.py")]
        command += [scenario, self.instance]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        return ran.returncode, ran.stderr

    def test_waiting_calls_block_nothing_and_end_with_their_greenlets(self):
        self.assertEqual(self.run_program("beside_waiting_calls"), (0, ""))

    def test_a_worker_that_is_patched_after_connect_opens_one_connection(self):
        self.assertEqual(self.run_program("preloaded"), (0, ""))
        self.assertEqual(len(self.fake.requests("Attest")), 2)

    def test_a_child_works_and_the_parent_keeps_its_connection(self):
        self.assertEqual(self.run_program("forked"), (0, ""))
        self.assertEqual(len(self.fake.requests("Attest")), 2)

    def test_an_open_connection_survives_a_partial_patch(self):
        self.assertEqual(self.run_program("partly_patched_later"), (0, ""))

    def test_patches_that_cannot_work_are_named(self):
        self.assertIn("gevent must patch both", self.run_program("without_threads")[1])
        with mock.patch.dict(sys.modules, {"eventlet.patcher": mock.Mock()}):
            self.assertIn("eventlet", self.fails("REQUEST_INVALID", self.client.sign, "k", b"m").message)


class AsyncioTest(SilentBrokerTest, IsolatedAsyncioTestCase):
    def test_has_every_operation(self):
        for name in vars(lastmile.Client):
            if not name.startswith("_"):
                self.assertTrue(inspect.iscoroutinefunction(getattr(lastmile.aio.Client, name)), name)

    @mock.patch("lastmile._transport._CLOSE_SECONDS", 0.01)
    async def test_waiting_calls_leave_the_loops_executor_free_and_a_queued_call_keeps_its_timeout(self):
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(1))
        async with lastmile.aio.Client(self.client, max_calls=20) as client:
            self.assertEqual((await client.sign("k", b"m")).signature, b"m")
            waiting = [asyncio.create_task(client.mac("k", b"m")) for _ in range(20)]
            await asyncio.to_thread(self.client.verify, "until all have begun", b"m", signature=b"s")
            await loop.getaddrinfo("localhost", 1)
            with self.assertRaisesRegex(lastmile.LastmileError, "DEADLINE_EXCEEDED.*max_calls.*performed: no"):
                await client.sign("k", b"m", timeout=0.01)
        errors = await asyncio.gather(*waiting, client.sign("k", b"m"), return_exceptions=True)
        self.assertEqual({error.reason for error in errors}, {"CLIENT_CLOSED"})
        self.assertEqual(len(self.fake.requests("Sign")), 1)

    async def test_a_cancelled_call_is_not_retried(self):
        step = threading.Barrier(2, timeout=TIMEOUT)

        def encrypt(_, context):
            del self.fake.answers["Encrypt"]
            step.wait()
            step.wait()
            refuse(context, "BUSY")

        self.fake.answers["Encrypt"] = encrypt
        async with lastmile.aio.Client(self.client, max_calls=1) as client:
            call = asyncio.create_task(client.encrypt("k", b"p", wait_for_approval=True))
            await asyncio.to_thread(step.wait)
            call.cancel()
            await asyncio.wait([call])
            await asyncio.to_thread(step.wait)
            await client.sign("k", b"m")
        self.assertEqual(len(self.fake.requests("Encrypt")), 1)


class DroppedClientTest(InstanceTest):
    def test_frees_its_threads_and_sockets(self):
        self.connect_pod(self.broker())
        before = set(threading.enumerate())
        client = lastmile.aio.Client(lastmile.connect("app", instance=self.instance, timeout=TIMEOUT))
        asyncio.run(client.sign("k", b"m"))
        relay = client._client._transport._connections[0]._relay
        threads = [thread for thread in set(threading.enumerate()) - before if thread.name.startswith("lastmile")]
        self.assertGreaterEqual(len(threads), 3)
        del client
        gc.collect()
        for thread in threads:
            thread.join(TIMEOUT)
            self.assertFalse(thread.is_alive(), thread.name)
        self.assertEqual([relay._broker.socket.fileno(), relay._local.fileno()], [-1, -1])
