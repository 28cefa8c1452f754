import socket
import subprocess
import sys
import threading
from pathlib import Path
from unittest import mock

from support import TIMEOUT, InstanceTest, serve_data_keys

from lastmile._fork import GATE


class ForkTest(InstanceTest):
    def setUp(self):
        super().setUp()
        self.fake = self.broker()
        self.connect_pod(self.fake)

    def run_program(self, scenario):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            # Python warns of every fork in a process with threads.
            command = [sys.executable, "-W", "ignore:This process", Path(__file__).with_name("forking.py")]
            command += [scenario, self.instance, f"127.0.0.1:{silent.getsockname()[1]}"]
            return subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)

    def test_children_work_and_the_parent_keeps_its_connection(self):
        peers = set()
        self.fake.answers["Decrypt"] = lambda _, context: peers.add(context.peer()) or {}
        ran = self.run_program("under_load")
        self.assertEqual((ran.returncode, ran.stdout, ran.stderr), (0, "[]\n", ""))
        self.assertEqual((len(peers), len(self.fake.requests("Sign"))), (1, 11))

    def test_the_parent_resumes_a_long_call_with_the_same_request_id(self):
        begun = threading.Event()

        def mac(_, context):
            if not begun.is_set():
                ended = threading.Event()
                context.add_callback(ended.set)
                begun.set()
                ended.wait()
            return {"mac": b"approved"}

        self.fake.answers["Mac"] = mac
        self.fake.answers["Verify"] = lambda *_: {"valid": begun.wait()}
        ran = self.run_program("during_a_wait")
        self.assertEqual((ran.returncode, ran.stdout, ran.stderr), (0, "[b'approved']\n", ""))
        first, second = self.fake.requests("Mac")
        self.assertEqual(first, second)

    def test_a_child_inherits_no_cached_data_key_and_the_parent_keeps_its_own(self):
        serve_data_keys(self.fake)
        ran = self.run_program("with_a_cache")
        self.assertEqual((ran.returncode, ran.stderr, len(self.fake.requests("GenerateDataKey"))), (0, "", 2))

    def test_a_call_keeps_its_deadline_while_a_fork_waits(self):
        client = self.connect(self.fake)
        client.sign("k", b"m")
        with mock.patch.object(GATE, "_is_forking", True):
            self.fails("DEADLINE_EXCEEDED", client.sign, "k", b"m", timeout=0.2)
        with GATE._changed:
            GATE._changed.notify_all()
        self.assertEqual(len(self.fake.calls), 1)

    def test_a_fork_during_another_librarys_call_gives_the_child_an_error(self):
        ran = self.run_program("during_another_call")
        self.assertIn("REQUEST_INVALID: grpcio is unusable in this process", ran.stdout, ran.stderr)
