"""Opens a mutual TLS connection, and verifies that the server is the broker. grpcio cannot check a SPIFFE ID."""

import contextlib
import os
import secrets
import shutil
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator

from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from lastmile._errors import LastmileError
from lastmile._fork import CRYPTO_LOCK, RESET_IN_CHILD
from lastmile._identity import Identity
from lastmile._profile import Target
from lastmile._scratch import private_directory

CHUNK_BYTES = 64 * 1024

# Receives each socket before it connects, so that another thread can end the dial. It may raise `LastmileError`.
OnSocket = Callable[[socket.socket], None]

# The alerts that concern the client's certificate (RFC 8446, section 6.2), by the end of OpenSSL's name.
_ALERT_REASONS = {
    "BAD_CERTIFICATE": "SVID_INVALID",
    "UNSUPPORTED_CERTIFICATE": "SVID_INVALID",
    "CERTIFICATE_REVOKED": "CREDENTIAL_FROZEN",
    "CERTIFICATE_EXPIRED": "SVID_EXPIRED",
    "CERTIFICATE_UNKNOWN": "SVID_UNTRUSTED",
    "UNKNOWN_CA": "SVID_UNTRUSTED",
    "ACCESS_DENIED": "SVID_UNTRUSTED",
    "CERTIFICATE_REQUIRED": "SVID_MISSING",
}


class TlsStream:
    """A TLS connection on which one thread may send while another receives.

    An `SSLSocket` does not allow that. Here the TLS state works on memory under a lock, and the socket blocks outside
    it. Closing the socket writes nothing, so a forked child can drop its copy without harm to the parent.
    """

    def __init__(self, target: Target, context: ssl.SSLContext, timeout: float, on_socket: OnSocket) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._unread = b""
        with CRYPTO_LOCK:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=target.host)
        self.socket = _connect(target, timeout, on_socket)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._deadline: float | None = time.monotonic() + timeout
        RESET_IN_CHILD.add(self)

    def handshake(self, broker_id: str) -> bool:
        """Authenticates both sides. Returns False if the broker hangs up on the client's certificate."""
        while not self._try_handshake():
            self._flush()
            self._fill()
        _check_broker(self._tls.getpeercert(binary_form=True) or b"", broker_id)
        # In TLS 1.3 the server checks the client last, so only its HTTP/2 settings prove acceptance.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            self._flush()
            self._unread = self.receive()
        self._deadline = None
        self.socket.settimeout(None)
        return bool(self._unread)

    def send(self, data: bytes) -> None:
        """Blocks while the broker is not reading."""
        with CRYPTO_LOCK:
            self._tls.write(data)
        self._flush()

    def receive(self) -> bytes:
        """Blocks until there is data. Returns nothing, or raises `OSError`, at the end of the connection."""
        if data := self._unread:
            self._unread = b""
            return data
        while True:
            with CRYPTO_LOCK, contextlib.suppress(ssl.SSLWantReadError):
                return self._tls.read(CHUNK_BYTES)
            self._fill()

    def after_fork(self) -> None:
        """Drops the child's copy of the socket, which would keep the parent's connection open."""
        self.socket.close()

    def _try_handshake(self) -> bool:
        with CRYPTO_LOCK, contextlib.suppress(ssl.SSLWantReadError):
            self._tls.do_handshake()
            return True
        return False

    def _flush(self) -> None:
        with CRYPTO_LOCK:
            records = self._outgoing.read()
        self.socket.sendall(records)

    def _fill(self) -> None:
        if self._deadline is not None:
            self.socket.settimeout(max(0.001, self._deadline - time.monotonic()))
        records = self.socket.recv(CHUNK_BYTES)
        if not records:
            raise ConnectionResetError("the connection was closed")
        with CRYPTO_LOCK:
            self._incoming.write(records)


def dial(target: Target, broker_id: str, identity: Identity, timeout: float, on_socket: OnSocket) -> TlsStream:
    """Returns a connection to the broker. No application data has been sent on it, also if this raises an error."""
    context = _context(identity)
    # A gateway that exits during the handshake looks like a rejection, but only a rejection repeats.
    for _ in range(2):
        try:
            with contextlib.ExitStack() as unless_accepted:
                stream = TlsStream(target, context, timeout, on_socket)
                unless_accepted.enter_context(stream.socket)
                if stream.handshake(broker_id):
                    unless_accepted.pop_all()
                    return stream
        except (OSError, UnicodeError) as error:
            raise _explain(error, target) from None
    advice = "its log says why, and a token without a certificate needs `attestation.self_signed: true`"
    raise LastmileError("SVID_UNTRUSTED", f"the broker at {target.text} refused our certificate; {advice}")


def _connect(target: Target, timeout: float, on_socket: OnSocket) -> socket.socket:
    """Like `socket.create_connection`, which reveals its socket only once that has connected."""
    failure = OSError("the name has no address")
    for family, kind, protocol, _, address in socket.getaddrinfo(target.host, target.port, type=socket.SOCK_STREAM):
        try:
            with contextlib.ExitStack() as unless_connected:
                connection = unless_connected.enter_context(socket.socket(family, kind, protocol))
                on_socket(connection)
                connection.settimeout(timeout)
                connection.connect(address)
                unless_connected.pop_all()
                return connection
        except OSError as error:
            failure = error
    raise failure


def _explain(error: Exception, target: Target) -> LastmileError:
    if isinstance(error, ssl.SSLCertVerificationError):
        return LastmileError("BROKER_UNTRUSTED", f"refused the certificate of {target.text}: {error.verify_message}")
    if not isinstance(error, ssl.SSLError):
        return LastmileError("BROKER_UNREACHABLE", f"no broker answers at {target.text}: {error}")
    alert = str(error.reason).partition("_ALERT_")[2]
    if alert in _ALERT_REASONS:
        text = f"the broker at {target.text} refused our certificate: TLS alert {alert.lower()}"
        return LastmileError(_ALERT_REASONS[alert], text)
    return LastmileError("PROTOCOL_MISMATCH", f"{target.text} does not speak TLS 1.3: {error.reason}")


def _check_broker(der: bytes, broker_id: str) -> None:
    """Without this check, any workload in the trust domain could impersonate the broker."""
    try:
        extensions = [extension.value for extension in x509.load_der_x509_certificate(der).extensions]
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        raise LastmileError("BROKER_UNTRUSTED", "the server's certificate is malformed") from None
    uris: list[str] = []
    for extension in extensions:
        if isinstance(extension, x509.BasicConstraints) and extension.ca:
            raise LastmileError("BROKER_UNTRUSTED", "the server's certificate is a CA certificate")
        if isinstance(extension, x509.SubjectAlternativeName):
            uris = extension.get_values_for_type(x509.UniformResourceIdentifier)
    if uris != [broker_id]:
        claimed = " and ".join(map(ascii, uris)) or "without a SPIFFE ID"
        raise LastmileError("BROKER_UNTRUSTED", f"refused to connect: the server is {claimed}, not {broker_id}")


def _context(identity: Identity) -> ssl.SSLContext:
    with CRYPTO_LOCK:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False  # The chain is still verified, and the SPIFFE ID replaces the host name.
        context.set_alpn_protocols(["h2"])
        password = secrets.token_hex(32).encode()
        pem = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in identity.chain)
        pem += identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(password))
        try:
            context.load_verify_locations(cadata=b"".join(root.public_bytes(Encoding.DER) for root in identity.roots))
            with _as_file(pem) as path:
                context.load_cert_chain(path, password=password)
        except OSError as error:
            raise LastmileError("SVID_INVALID", f"cannot load our certificate and trust bundle: {error}") from None
        return context


@contextlib.contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """`ssl` loads keys only from files. This one is in memory if Python can do that, and its key is encrypted."""
    if sys.platform == "linux" and hasattr(os, "memfd_create"):
        with open(os.memfd_create("lastmile"), "wb", buffering=0) as memory:
            memory.write(content)
            yield f"/proc/self/fd/{memory.fileno()}"
        return
    directory = private_directory()
    try:
        with open(os.path.join(directory, "identity"), "xb", buffering=0) as file:
            file.write(content)
            yield file.name
    finally:
        shutil.rmtree(directory, ignore_errors=True)
