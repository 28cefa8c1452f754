import asyncio
import json
import os
import threading
import time
import unittest
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from support import TIMEOUT, InstanceTest, serve_data_keys

import lastmile
import lastmile.aio
from lastmile._cache import DataKeyCache, FetchedKey

CASES = json.loads((Path(__file__).parents[2] / "data-key-cache.json").read_text(encoding="utf-8"))["cases"]
LIMITS = lastmile.DataKeyCacheLimits(max_age=3600, max_uses=4)


class CasesTest(InstanceTest):
    def setUp(self):
        super().setUp()
        self.fake = self.broker()
        self.write_profile(target=self.fake.target)

    def start(self, limits=LIMITS):
        self.sealed = []
        serve_data_keys(self.fake)
        options = {"data_key_cache": limits, "allow_aes_envelope_v3": True}
        self.client = lastmile.connect("app", instance=self.instance, timeout=TIMEOUT, **options)
        return self.client

    def call(self, step, row):
        """Returns the reason of the call's error, or None."""
        key = step.get("key", "k")
        options = {
            "encryption_context": {"row": str(row)} if step.get("rows") else step.get("encryptionContext"),
            "context": lastmile.RequestContext(ticket=step.get("ticket", "")),
            "wait_for_approval": step.get("waitForApproval", False),
        }
        try:
            if step["call"] == "seal":
                self.sealed.append(self.client.seal(key, b"x", **options).ciphertext)
            else:
                value = self.sealed[step.get("value", 0)].replace(b"4", b"%d" % step.get("envelopeVersion", 4), 1)
                self.assertEqual(self.client.open(key, value, **options).plaintext, b"x")
        except lastmile.LastmileError as error:
            return error.reason
        return None

    def run_step(self, step):
        if "broker" in step:
            serve_data_keys(self.fake, step["broker"])
        if step.get("close"):
            self.client.close()
        self.fake.calls.clear()
        with ThreadPoolExecutor(step["times"] if step.get("atOnce") else 1) as threads:
            errors = list(threads.map(lambda row: self.call(step, row), range(step["times"])))
        self.assertEqual(errors, [step.get("error")] * step["times"], step)
        generated = self.fake.requests("GenerateDataKey")
        self.assertEqual(len(generated + self.fake.requests("Decrypt")), step["requests"], step)
        if "shared" in step:
            self.assertEqual(sum(request.shared for request in generated), step["shared"], step)

    def test_the_cases_of_all_clients(self):
        self.assertTrue(CASES)
        for case in CASES:
            with self.subTest(case["name"]), self.start(), mock.patch("lastmile._cache._read_clocks") as clocks:
                state = {"monotonicMs": 0, "wallMs": 0}
                for step in case["steps"]:
                    state |= step
                    clocks.return_value = (state["monotonicMs"] / 1000, state["wallMs"] / 1000)
                    self.run_step(step)

    def test_coroutines_take_no_expired_key(self):
        async def check():
            async with lastmile.aio.Client(self.start()) as client:
                await client.seal("k", b"x")
                clocks.return_value = (0, LIMITS.max_age)
                await client.seal("k", b"x")

        with mock.patch("lastmile._cache._read_clocks", return_value=(0, 0)) as clocks:
            asyncio.run(check())
        self.assertEqual(len(self.fake.requests("GenerateDataKey")), 2)

    def test_coroutines_share_keys(self):
        async def seal_all():
            async with lastmile.aio.Client(self.start()) as client:
                await asyncio.gather(*(client.seal("k", b"x") for _ in range(10)))

        asyncio.run(seal_all())
        self.assertEqual(len(self.fake.requests("GenerateDataKey")), 3)

    def test_coroutines_need_a_thread_only_for_a_miss_or_a_large_value(self):
        async def check():
            async with lastmile.aio.Client(self.start()) as client:
                with mock.patch.object(client, "_run", wraps=client._run) as in_thread:
                    sealed = [await client.seal("k", b"x") for _ in range(5)]
                    self.assertEqual(in_thread.call_count, 2)
                    for value in sealed[:4]:
                        self.assertEqual((await client.open("k", value.ciphertext)).plaintext, b"x")
                    self.assertEqual(in_thread.call_count, 3)
                    await client.seal("k", plaintext=bytes(1 << 20))
                    self.assertEqual(in_thread.call_count, 4)
                    await client.seal("k", b"x", wait_for_approval=True)
                    self.assertEqual(in_thread.call_count, 5)
            with self.assertRaisesRegex(lastmile.LastmileError, "CLIENT_CLOSED"):
                await client.seal("k", b"x")

        asyncio.run(check())
        self.assertEqual(len(self.fake.requests("GenerateDataKey")), 3)
        self.assertEqual(len(self.fake.requests("Decrypt")), 1)

    def test_a_run_of_hits_lets_other_tasks_run(self):
        limits = lastmile.DataKeyCacheLimits(max_age=3600, max_uses=100)

        async def check():
            async with lastmile.aio.Client(self.start(limits)) as client:
                await client.seal("k", b"x")
                other = asyncio.create_task(asyncio.sleep(0))
                for _ in range(50):
                    await client.seal("k", b"x")
                self.assertTrue(other.done())

        asyncio.run(check())

    def test_refuses_bad_arguments_although_a_key_is_cached(self):
        with self.start() as client:
            client.seal("k", b"x")
            self.assertRaises(TypeError, client.seal, "k", b"x", asociated_data=b"row 1")
            for bad in ({"context": {"ticket": "T-1"}}, {"encryption_context": {"a": []}}, {"encryption_context": "a"}):
                self.fails("REQUEST_INVALID", client.seal, "k", b"x", **bad)

    def test_refuses_bad_limits(self):
        self.fails("REQUEST_INVALID", lastmile.connect, "app", instance=self.instance, data_key_cache=True)
        for max_age, max_uses in ((0, 1), (float("inf"), 1), (float("nan"), 1), ("1", 1), (1, 0), (1, 1.5)):
            self.fails("REQUEST_INVALID", lastmile.DataKeyCacheLimits, max_age=max_age, max_uses=max_uses)


def new_key(_share=True):
    return FetchedKey(os.urandom(32), b"", 4, 1, lastmile.LogPosition("", 0), is_shared=True)


def get(cache, fetch, seconds=TIMEOUT):
    return cache.get("scope", time.monotonic() + seconds, fetch)


class CacheTest(unittest.TestCase):
    def join(self, first):
        """Returns the outcome of a call that waits for the request `first`, and the arguments of its own requests."""
        cache = DataKeyCache(LIMITS)
        self.addCleanup(cache.close)
        own = mock.Mock(side_effect=new_key)
        joiners = []

        def fetch(_):
            joiners.append(threads.submit(get, cache, own))
            while cache._entries["scope"].uses_left == LIMITS.max_uses - 1:
                time.sleep(0.001)
            return first()

        with ThreadPoolExecutor() as threads:
            threads.submit(get, cache, fetch).exception()
            error = joiners[0].exception()
        return error and error.reason, [call.args[0] for call in own.call_args_list]

    def test_a_waiting_call_gets_the_key_or_the_refusal(self):
        self.assertEqual(self.join(new_key), (None, []))
        denied = mock.Mock(side_effect=lastmile.LastmileError("POLICY_DENIED", ""))
        self.assertEqual(self.join(denied), ("POLICY_DENIED", []))

    def test_a_waiting_call_outlives_the_first_calls_deadline_or_interruption(self):
        for error in (lastmile.LastmileError("DEADLINE_EXCEEDED", ""), KeyboardInterrupt):
            self.assertEqual(self.join(mock.Mock(side_effect=error)), (None, [True]))

    def test_a_waiting_call_takes_no_key_that_came_late(self):
        def late():
            clocks.return_value = (3600, 0)
            return new_key()

        with mock.patch("lastmile._cache._read_clocks", return_value=(0, 0)) as clocks:
            self.assertEqual(self.join(late), (None, [False]))

    def test_a_waiting_call_keeps_to_its_own_deadline(self):
        cache = DataKeyCache(LIMITS)
        with self.assertRaisesRegex(lastmile.LastmileError, "DEADLINE_EXCEEDED"):
            get(cache, lambda _: get(cache, new_key, seconds=0))
        cache.close()

    def test_frees_an_expired_key_even_if_no_call_follows(self):
        cache = DataKeyCache(lastmile.DataKeyCacheLimits(max_age=0.01, max_uses=4))
        for _ in range(2):
            freed = threading.Event()
            weakref.finalize(get(cache, new_key), freed.set)
            self.assertTrue(freed.wait(TIMEOUT))
