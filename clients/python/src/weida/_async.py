"""The client for asyncio."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Self

from ._async_handlers import AsyncHandlers
from ._async_http import AsyncHttp
from ._async_runtime import AsyncRuntime
from ._cluster import Cluster
from ._config import FilePath, Target, load_config
from ._publish import Exchange, Publication, all_published, only_published
from ._reader import AsyncReader, Reading, ReadOptions
from ._signals import StopEvent, stop_condition
from ._values import Body, Duration, Job, Message, Published, Start
from ._worker import Options, Worker


class AsyncClient:
    """Is like Client, for the tasks of one event loop."""

    def __init__(
        self,
        target: Target,
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        ca_file: FilePath | None = None,
        proxy: str | None = None,
    ) -> None:
        config = load_config(target, token, ca_file, proxy)
        self._cluster = Cluster(config, AsyncRuntime(), AsyncHttp(config))

    async def publish(
        self,
        queue: str,
        body: Body,
        *,
        headers: Mapping[str, str | bytes] | None = None,
        key: str | None = None,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        priority: int = 0,
        group: str | None = None,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> Published:
        """Is like Client.publish. After a cancellation, the message may or may not be stored."""
        message = Message(body, headers=headers, key=key, delay=delay, ttl=ttl, priority=priority, group=group)
        return only_published(await Publication(queue, [message], want, within, timeout).run(self._cluster))

    async def publish_batch(
        self,
        queue: str,
        messages: Iterable[Body | Message],
        *,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> list[Published]:
        """Is like Client.publish_batch."""
        return all_published(await Publication(queue, messages, want, within, timeout).run(self._cluster))

    async def publish_to_exchange(
        self,
        exchange: str,
        body: Body,
        *,
        routing_key: str = "",
        allow_unroutable: bool = False,
        headers: Mapping[str, str | bytes] | None = None,
        key: str | None = None,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        priority: int = 0,
        group: str | None = None,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> Published:
        """Is like Client.publish_to_exchange."""
        message = Message(
            body,
            headers=headers,
            key=key,
            delay=delay,
            ttl=ttl,
            priority=priority,
            group=group,
            routing_key=routing_key,
        )
        publication = Publication(Exchange(exchange, allow_unroutable), [message], want, within, timeout)
        return only_published(await publication.run(self._cluster))

    async def publish_batch_to_exchange(
        self,
        exchange: str,
        messages: Iterable[Body | Message],
        *,
        allow_unroutable: bool = False,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> list[Published]:
        """Is like Client.publish_batch_to_exchange."""
        publication = Publication(Exchange(exchange, allow_unroutable), messages, want, within, timeout)
        return all_published(await publication.run(self._cluster))

    async def work(
        self,
        queue: str,
        handler: Callable[[Job], Awaitable[object]],
        *,
        concurrency: int = 1,
        batch: int = 1,
        ack_timeout: Duration | None = None,
        extend_limit: Duration | None = None,
        stop: StopEvent | None = None,
    ) -> None:
        """Is like Client.work, with a task for each job. A handler that blocks the event loop may lose its lease.

        A cancellation stops the worker too. It also cancels the running handlers, whose attempts have then failed. A
        handler is also cancelled when its lease has ended after extend_limit.
        """
        options = Options(concurrency, batch, ack_timeout, extend_limit)
        with stop_condition(stop) as stopped:
            await AsyncHandlers(Worker(self._cluster, queue, options, stopped), handler).work()

    async def read(
        self,
        queue: str,
        *,
        start: Start = "first",
        follow: bool = False,
        name: str | None = None,
        reset: bool = False,
        stop: StopEvent | None = None,
        timeout: Duration = 30,
    ) -> AsyncReader:
        """Is like Client.read."""
        reading = Reading(self._cluster, queue, ReadOptions(start, follow, name, reset, stop, timeout))
        return AsyncReader(await reading.open())

    async def aclose(self) -> None:
        """Closes the connections. Call it after all other calls have returned."""
        await self._cluster.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
