"""The connections of AsyncClient."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Any

import httpcore

from ._config import Config
from ._http import POLL, Attempt, pool_options
from ._names import ADDRESS_TIMEOUT, Names


class _Network(httpcore.AsyncNetworkBackend):
    """Connects without the loop's default executor, in which asyncio would look up a name."""

    def __init__(self) -> None:
        self._names = Names()
        self._backend = httpcore.AnyIOBackend()

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        lookup = self._names.look_up(host)
        if not lookup.done():
            with contextlib.suppress(OSError):  # addresses raises it again
                await asyncio.wait_for(asyncio.wrap_future(lookup), self._names.patience(host, timeout))
        *others, last = self._names.addresses(host, lookup)
        for address in others:
            with contextlib.suppress(httpcore.ConnectError, httpcore.ConnectTimeout):
                return await self._backend.connect_tcp(address, port, ADDRESS_TIMEOUT)
        return await self._backend.connect_tcp(last, port, timeout)


class AsyncHttp:
    def __init__(self, config: Config) -> None:
        self._pool = httpcore.AsyncConnectionPool(network_backend=_Network(), **pool_options(config))

    async def send(self, attempt: Attempt) -> httpcore.Response:
        loop = asyncio.get_running_loop()
        stream: Any = None
        polling: asyncio.TimerHandle

        async def trace(event: str, info: dict[str, Any]) -> None:
            nonlocal stream
            attempt.observe(event, info)
            if event == "connection.connect_tcp.complete":
                stream = info["return_value"]
            elif event.endswith("start_tls.failed"):
                await stream.aclose()  # httpcore leaves it open after a cancellation

        def poll() -> None:
            nonlocal polling
            if not attempt.give_up():
                polling = loop.call_later(POLL, poll)
            elif not limit.expired():
                limit.reschedule(0)

        async with asyncio.timeout(attempt.timeout) as limit:
            polling = loop.call_later(POLL, poll)
            try:
                return await self._pool.request(**attempt.arguments(trace))
            finally:
                polling.cancel()

    async def close(self) -> None:
        await self._pool.aclose()
