"""Blocking streams for httpcore. They wait in short steps, so that a request can leave a silent node."""

import contextlib
import math
import select
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any, TypeVar

import httpcore

from ._http import CONNECT_TIMEOUT, POLL

T = TypeVar("T")

CHUNK = 64 << 10


class Watch:
    """Says when the present request on a stream has to end."""

    def __init__(self) -> None:
        self.deadline = math.inf
        self.give_up: Callable[[], bool] = lambda: False

    def limit(self, timeout: float) -> float:
        """Shortens a timeout to the deadline. It raises TimeoutError after the deadline."""
        if (left := self.deadline - time.monotonic()) <= 0:
            raise TimeoutError
        return min(timeout, left)


class SocketStream(httpcore.NetworkStream):
    def __init__(self, connection: socket.socket, watch: Watch) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = connection
        self._watch = watch

    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        return self._wait_for(lambda: self._socket.recv(max_bytes), timeout)

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        rest = memoryview(buffer)
        try:
            while rest:
                rest = rest[self._send(rest, timeout) :]
        except ConnectionError as error:
            raise httpcore.WriteError(error) from error  # httpcore then reads the answer that may have come

    def _send(self, data: memoryview, timeout: float | None) -> int:
        return self._wait_for(lambda: self._socket.send(data), timeout)

    def _wait_for(self, operation: Callable[[], T], timeout: float | None) -> T:
        end = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            self._socket.settimeout(self._watch.limit(POLL))
            try:
                return operation()
            except TimeoutError as error:
                # Only the system's own timeout has a number, and it has ended the connection.
                if error.errno or time.monotonic() > end or self._watch.give_up():
                    raise

    def close(self) -> None:
        self._socket.close()

    def start_tls(
        self, ssl_context: ssl.SSLContext, server_hostname: str | None = None, timeout: float | None = None
    ) -> httpcore.NetworkStream:
        try:
            return _TlsStream(self, ssl_context, server_hostname, timeout or CONNECT_TIMEOUT)
        except BaseException:
            self.close()
            raise

    def get_extra_info(self, info: str) -> Any:
        return self._is_readable() if info == "is_readable" else None

    def _is_readable(self) -> bool:
        """An idle connection is readable once the node has closed it."""
        if not hasattr(select, "poll"):
            return bool(select.select([self._socket], [], [], 0)[0])
        poll = select.poll()  # select takes only small descriptors
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(0))


class _TlsStream(httpcore.NetworkStream):
    """Encrypts in memory. A context that was made before gevent's patches could not wrap one of gevent's sockets."""

    def __init__(self, stream: SocketStream, context: ssl.SSLContext, host: str | None, timeout: float) -> None:
        self._stream = stream
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._complete(self._tls.do_handshake, timeout)
        self._flush(timeout)

    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        with contextlib.suppress(ssl.SSLEOFError):  # HTTP notices an answer that is cut off
            return self._complete(lambda: self._tls.read(max_bytes), timeout)
        return b""

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        rest = memoryview(buffer)
        while rest:
            rest = rest[self._tls.write(rest[:CHUNK]) :]
            self._flush(timeout)

    def _complete(self, operation: Callable[[], T], timeout: float | None) -> T:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return operation()
            self._flush(timeout)
            if data := self._stream.read(CHUNK, timeout):
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    def _flush(self, timeout: float | None) -> None:
        self._stream.write(self._outgoing.read(), timeout)

    def close(self) -> None:
        self._stream.close()

    def get_extra_info(self, info: str) -> Any:
        return self._stream.get_extra_info(info)
