import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

from support import BROKER, GUESS_LIMITED, TIMEOUT, WORKLOAD, Certificate, InstanceTest, refuse

import lastmile
from lastmile._relay import Relay


class BrokerIdentityTest(InstanceTest):
    def test_sends_nothing_to_an_impostor(self):
        for name, certificate in {
            "another workload": Certificate(WORKLOAD, issuer=self.ca),
            "two URIs": Certificate(BROKER, WORKLOAD, issuer=self.ca),
            "no URI": Certificate(issuer=self.ca),
            "a CA": Certificate(BROKER, issuer=self.ca, is_ca=True),
            "expired": Certificate(BROKER, issuer=self.ca, days=-1),
            "another CA": Certificate(BROKER, issuer=Certificate(is_ca=True)),
            "issued by a workload": Certificate(BROKER, issuer=Certificate(WORKLOAD, issuer=self.ca)),
        }.items():
            with self.subTest(name):
                broker = self.broker(certificate)
                self.fails("BROKER_UNTRUSTED", self.connect_pod(broker).sign, "k", b"m")
                self.assertEqual(broker.calls, [])

    def test_takes_only_the_bundle_of_the_brokers_trust_domain_from_a_source(self):
        own = Certificate(WORKLOAD, issuer=self.ca)
        partner = Certificate(is_ca=True)
        bundles = [
            SimpleNamespace(trust_domain=SimpleNamespace(name=name), x509_authorities={ca.certificate})
            for name, ca in [("partner.example", partner), ("example.org", self.ca)]
        ]
        source = mock.Mock()
        source.get_x509_context.return_value = SimpleNamespace(
            default_svid=SimpleNamespace(spiffe_id=WORKLOAD, cert_chain=[own.certificate], private_key=own.key),
            x509_bundle_set=SimpleNamespace(bundles=bundles),
        )
        bare = {"certificate": None, "key": None, "trustBundle": None}
        client = self.connect(self.broker(), source, spiffeId=WORKLOAD, **bare)
        self.assertEqual(client.sign("k", b"m").signature, b"m")
        impostor = self.broker(Certificate(BROKER, issuer=partner))
        self.fails("BROKER_UNTRUSTED", self.connect(impostor, source, **bare).sign, "k", b"m")
        error = self.fails("REQUEST_INVALID", self.connect, impostor, source, spiffeId=f"{WORKLOAD}/other", **bare)
        self.assertIn("spiffeId: ", error.message)


class ConnectionTest(InstanceTest):
    def test_reports_a_rejected_certificate(self):
        broker = self.broker(client_ca=Certificate(is_ca=True).pem)
        self.fails("SVID_UNTRUSTED", self.connect(broker).sign, "k", b"m")

    def test_keeps_the_last_pair_while_it_is_half_replaced(self):
        client = self.connect(self.broker(client_ca=self.ca.pem))
        (self.instance / "own.key").write_bytes(Certificate().key_pem)
        self.assertEqual(client.sign("k", b"m").signature, b"m")

    def test_retries_an_expired_certificate_only_if_it_was_renewed(self):
        broker = self.broker()
        client = self.connect(broker)
        broker.refuse_once("Sign", "SVID_EXPIRED")
        self.fails("SVID_EXPIRED", client.sign, "k", b"m")
        broker.refuse_once("Sign", "SVID_EXPIRED")
        self.renew()
        self.assertEqual(client.sign("k", b"m").signature, b"m")

    def test_leaves_a_broker_that_is_silent_or_cannot_serve(self):
        silent = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(silent.close)
        failing = self.broker()
        failing.answers["Sign"] = lambda _, context: refuse(context, "AUDIT_UNAVAILABLE")
        target = f"127.0.0.1:{silent.getsockname()[1]},{failing.target},{self.broker().target}"
        with mock.patch("lastmile._transport.RANDOM.randrange", return_value=0):
            client = self.connect(failing, target=target)
        self.assertEqual(client.sign("k", b"m").signature, b"m")

    def test_relays_large_messages_in_both_directions_at_once(self):
        client = self.connect(self.broker())
        messages = [bytes([n]) * 1_000_000 for n in range(24)]
        with ThreadPoolExecutor(12) as pool:
            self.assertTrue(list(pool.map(lambda message: client.sign("k", message).signature, messages)) == messages)

    def test_a_goaway_costs_no_call_even_if_it_may_not_be_repeated(self):
        broker = self.broker(options=[("grpc.max_connection_age_ms", 200)])
        peers = set()
        broker.answers["Decrypt"] = lambda _, context: peers.add(context.peer()) or {}
        client = self.connect(broker)
        calls = 0
        while len(peers) < 4:
            client.decrypt("k", GUESS_LIMITED)
            calls += 1
        self.assertEqual(len(broker.calls), calls)

    @mock.patch("lastmile._transport._CLOSE_SECONDS", TIMEOUT)
    def test_close_refuses_new_calls_and_lets_a_call_in_flight_finish(self):
        broker = self.broker()
        client = self.connect(broker)
        closing = threading.Thread(target=client.close)

        def sign(request, _):
            closing.start()
            with self.assertRaisesRegex(lastmile.LastmileError, "CLIENT_CLOSED.*performed: no"):
                while True:
                    client.mac("k", b"m")
            # A `close` that did not wait would end within this time.
            closing.join(timeout=0.5)
            return {"signature": request.message}

        broker.answers["Sign"] = sign
        self.assertEqual(client.sign("k", b"m").signature, b"m")
        closing.join()
        client._transport._connections[0]._thread.join()

    @mock.patch("lastmile._transport._CLOSE_SECONDS", TIMEOUT)
    def test_close_ends_a_wait_for_approval_at_once(self):
        broker = self.broker()
        client = self.connect(broker)
        finished = threading.Event()
        self.addCleanup(finished.set)
        broker.answers["Sign"] = lambda *_: client.close() or finished.wait() and {}
        self.fails("CLIENT_CLOSED", client.sign, "k", b"m", wait_for_approval=True, timeout=60, performed="unknown")

    @mock.patch("lastmile._transport._CLOSE_SECONDS", TIMEOUT)
    def test_close_in_a_signal_handler_does_not_wait_for_the_interrupted_call(self):
        broker = self.broker()
        client = self.connect(broker)
        finished = threading.Event()
        self.addCleanup(finished.set)
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: client.close()))
        broker.answers["Sign"] = lambda *_: os.kill(os.getpid(), signal.SIGUSR1) or finished.wait() and {}
        self.fails("CLIENT_CLOSED", client.sign, "k", b"m", timeout=60, performed="unknown")

    @mock.patch("lastmile._transport._CLOSE_SECONDS", 0.01)
    def test_close_ends_a_call_that_does_not_finish_in_time(self):
        broker = self.broker()
        client = self.connect(broker)
        finished = threading.Event()
        self.addCleanup(finished.set)
        broker.answers["Sign"] = lambda *_: client.close() or finished.wait() and {}
        self.fails("CLIENT_CLOSED", client.sign, "k", b"m", performed="unknown")
        self.fails("CLIENT_CLOSED", client.sign, "k", b"m")

    def test_outside_linux_the_private_directory_stays_until_close(self):
        temporary = self.instance / "tmp"
        temporary.mkdir()
        client = self.connect(self.broker())
        with mock.patch("sys.platform", "darwin"), mock.patch.object(tempfile, "tempdir", str(temporary)):
            client.sign("k", b"m")
        self.assertEqual([path.stat().st_mode & 0o777 for path in temporary.iterdir()], [0o700])
        connection = client._transport._connections[0]
        client.close()
        connection._thread.join()
        self.assertEqual(os.listdir(temporary), [])

    def test_the_relay_works_without_a_temporary_directory(self):
        client = self.connect(self.broker())
        with mock.patch.object(tempfile, "tempdir", str(self.instance / "missing")):
            self.assertEqual(client.sign("k", b"m").signature, b"m")

    @mock.patch("lastmile._relay._ACCEPT_SECONDS", TIMEOUT)
    def test_the_relay_admits_only_its_own_process_and_keeps_its_name(self):
        near, far = socket.socketpair()
        relay = Relay(SimpleNamespace(socket=near, send=near.sendall, receive=lambda: near.recv(99)))
        name = relay.address.partition(":")[2]
        directory = os.path.realpath(os.path.dirname(name))
        self.assertEqual(os.stat(directory).st_mode & 0o777, 0o700)
        own = socket.socket(socket.AF_UNIX)
        late = socket.socket(socket.AF_UNIX)
        for resource in (near, far, own, late, relay):
            self.addCleanup(resource.close)
        path = os.path.realpath(name)
        script = f"import socket; s = socket.socket(socket.AF_UNIX); s.connect('{path}'); s.send(b'other')"
        subprocess.run([sys.executable, "-c", script], check=True)
        own.connect(name)
        own.sendall(b"own")
        running = threading.Thread(target=relay.run, daemon=True)
        running.start()
        self.assertEqual(far.recv(99), b"own")
        self.assertFalse(os.path.exists(directory))
        os.mkdir(directory)
        self.addCleanup(os.rmdir, directory)
        self.assertRaises(FileNotFoundError, late.connect, name)
        self.assertRaises(OSError, late.bind, name)

        far.sendall(b"last words")
        far.shutdown(socket.SHUT_WR)
        self.assertEqual(own.recv(99, socket.MSG_WAITALL), b"last words")
        own.close()
        running.join()
