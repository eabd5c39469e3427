"""The connections of Client. A request runs in the thread that makes it."""

import contextlib
import math
import socket
import time
from collections.abc import Callable, Iterable

import httpcore

from ._blocking_runtime import Blocking, BlockingRuntime
from ._config import Config
from ._http import CONNECT_TIMEOUT, Attempt, pool_options
from ._names import ADDRESS_TIMEOUT, Names
from ._streams import SocketStream, Watch


class _Network(httpcore.NetworkBackend):
    def __init__(self, names: Names, watch: Watch) -> None:
        self._names = names
        self._watch = watch

    def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> SocketStream:
        timeout = timeout or CONNECT_TIMEOUT
        lookup = self._names.look_up(host)
        with contextlib.suppress(OSError):  # addresses raises it again
            lookup.result(self._names.patience(host, self._watch.limit(timeout)))
        *others, last = self._names.addresses(host, lookup)
        for address in others:
            with contextlib.suppress(OSError):
                return self._connect(address, port, ADDRESS_TIMEOUT)
        return self._connect(last, port, timeout)

    def _connect(self, address: str, port: int, timeout: float) -> SocketStream:
        return SocketStream(socket.create_connection((address, port), self._watch.limit(timeout)), self._watch)


class _Connections:
    """At most one connection to each node. One request at a time uses them, so no thread waits for another."""

    def __init__(self, config: Config, names: Names) -> None:
        self._watch = Watch()
        self.pool = httpcore.ConnectionPool(network_backend=_Network(names, self._watch), **pool_options(config))

    def send(self, attempt: Attempt, give_up: Callable[[], bool]) -> httpcore.Response:
        self._watch.deadline = math.inf if attempt.timeout is None else time.monotonic() + attempt.timeout
        self._watch.give_up = give_up
        return self.pool.request(**attempt.arguments(attempt.observe))


class BlockingHttp:
    def __init__(self, config: Config, runtime: BlockingRuntime) -> None:
        self._config = config
        self._runtime = runtime
        self._names = Names()
        self._idle: list[_Connections] = []
        self._closed = False

    async def send(self, attempt: Attempt) -> httpcore.Response:
        def give_up() -> bool:
            with self._runtime.lock:
                return self._closed or attempt.give_up()

        connections = self._idle.pop() if self._idle else _Connections(self._config, self._names)
        try:
            return await Blocking(lambda: connections.send(attempt, give_up))
        finally:
            self._idle.append(connections)
            if self._closed:
                self.close_connections()

    async def close(self) -> None:
        self.close_connections()

    def close_connections(self) -> None:
        """Closes the idle connections. Requests in flight end at their next poll, and then close theirs."""
        self._closed = True
        while self._idle:
            self._idle.pop().pool.close()
