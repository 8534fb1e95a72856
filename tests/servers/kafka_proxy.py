"""Adds to the mock cluster what it lacks: TLS, SASL (RFC 4616 and RFC 5802), new partitions and empty markers."""

import hashlib
import hmac
import socket
import socketserver
import struct
import threading
from base64 import b64decode, b64encode
from contextlib import suppress

from aiokafka.protocol import fetch, metadata
from aiokafka.record.util import calc_crc32c

_METADATA, _SASL_HANDSHAKE, _API_VERSIONS, _SASL_AUTHENTICATE = 3, 17, 18, 36
_AUTHENTICATION_FAILED = 58
_FETCH = 1
_TRANSACTIONAL_CONTROL = 0x30
EMPTY_MARKER = b"an empty marker"
"""With `empties_markers`, a batch with this value is delivered as a transaction marker that compaction has emptied."""


class KafkaProxy(socketserver.ThreadingTCPServer):
    """Listens on 127.0.0.1. `login` is a user name and a password. Clients see only `visible_partitions` of a topic."""

    daemon_threads = True

    def __init__(self, kafka, tls=None, login=None):
        self.broker_port = int(kafka.mock.address.rpartition(":")[2])
        super().__init__(("127.0.0.1", 0), _Client)
        self.tls = tls
        self.login = login
        self.visible_partitions = None
        self.empties_markers = False
        self.address = f"127.0.0.1:{self.server_address[1]}"

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Client(socketserver.BaseRequestHandler):
    def handle(self):
        tls = self.server.tls
        self._logged_in = self.server.login is None
        with (
            suppress(OSError, EOFError),
            tls.wrap_socket(self.request, server_side=True) if tls else self.request as client,
            socket.create_connection(("127.0.0.1", self.server.broker_port)) as self._broker,
        ):
            while True:
                request = _receive(client)
                _send(client, request[4:8] + self._answer(request))

    def _answer(self, request):
        api, version, _, name_length = struct.unpack_from(">hhih", request)
        body = request[10 + name_length :]
        if api == _SASL_HANDSHAKE:
            self._exchange = (
                _plain(*self.server.login) if body[2:] == b"PLAIN" else _scram(body[2:], *self.server.login)
            )
            next(self._exchange)
            return struct.pack(">hi", 0, 1) + body
        if api == _SASL_AUTHENTICATE:
            return self._authenticate(body[4:])
        if api != _API_VERSIONS and not self._logged_in:
            raise EOFError
        _send(self._broker, request)
        answer = _receive(self._broker)[4:]
        if api == _API_VERSIONS and self.server.login:
            error, count = struct.unpack_from(">hi", answer)
            added = struct.pack(">6h", _SASL_HANDSHAKE, 1, 1, _SASL_AUTHENTICATE, 0, 0)
            return struct.pack(">hi", error, count + 2) + added + answer[6:]
        if api == _METADATA and self.server.visible_partitions:
            response = getattr(metadata, f"MetadataResponse_v{version}").decode(answer)
            response.topics = [(*topic[:-1], topic[-1][: self.server.visible_partitions]) for topic in response.topics]
            return response.encode()
        if api == _FETCH and self.server.empties_markers:
            response = getattr(fetch, f"FetchResponse_v{version}").decode(answer)
            for _, partitions in response.topics:
                partitions[:] = [(*fields, _with_empty_markers(batches)) for *fields, batches in partitions]
            return response.encode()
        return answer

    def _authenticate(self, message):
        try:
            reply = self._exchange.send(message)
        except StopIteration as end:
            self._logged_in = end.value is not None
            reply = end.value or b""
            if not self._logged_in:
                return struct.pack(">hhi", _AUTHENTICATION_FAILED, -1, 0)
        return struct.pack(">hhi", 0, -1, len(reply)) + reply


def _with_empty_markers(batches):
    delivered = b""
    while batches:
        offset, length = struct.unpack_from(">qi", batches)
        batch = batches[: 12 + length]
        batches = batches[12 + length :]
        if EMPTY_MARKER in batch:
            # The attributes, the last offset's delta, two times, the producer's id, epoch and sequence, and no records.
            checked = struct.pack(">hiqqqhii", _TRANSACTIONAL_CONTROL, 0, 0, 0, 1, 0, -1, 0)
            batch = struct.pack(">qiibI", offset, 9 + len(checked), 0, 2, calc_crc32c(checked)) + checked
        delivered += batch
    return delivered


def _plain(username, password):
    message = yield
    return b"" if message.decode().split("\0")[1:] == [username, password] else None


def _scram(mechanism, username, password):
    algorithm = f"sha{mechanism[-3:].decode()}"
    first = (yield).removeprefix(b"n,,")
    name, nonce = first.split(b",")
    challenge = nonce + b"server,s=" + b64encode(b"salt") + b",i=4096"
    final, _, proof = (yield challenge).rpartition(b",p=")
    salted = hashlib.pbkdf2_hmac(algorithm, password.encode(), b"salt", 4096)
    transcript = b",".join([first, challenge, final])
    client_key = hmac.digest(salted, b"Client Key", algorithm)
    signature = hmac.digest(hashlib.new(algorithm, client_key).digest(), transcript, algorithm)
    expected = bytes(left ^ right for left, right in zip(client_key, signature, strict=True))
    if name != f"n={username}".encode() or b64decode(proof) != expected:
        return None
    return b"v=" + b64encode(hmac.digest(hmac.digest(salted, b"Server Key", algorithm), transcript, algorithm))


def _send(connection, frame):
    connection.sendall(struct.pack(">i", len(frame)) + frame)


def _receive(connection):
    return _read(connection, int.from_bytes(_read(connection, 4)))


def _read(connection, size):
    data = b""
    while len(data) < size:
        if not (part := connection.recv(size - len(data))):
            raise EOFError
        data += part
    return data
