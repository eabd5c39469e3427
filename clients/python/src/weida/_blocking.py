"""The blocking client. It needs no event loop."""

import inspect
import os
import weakref
from collections.abc import Callable, Iterable, Mapping
from typing import Self

from ._blocking_handlers import ASYNC_HANDLER, BlockingHandlers
from ._blocking_http import BlockingHttp
from ._blocking_runtime import BlockingRuntime
from ._cluster import Cluster
from ._config import Config, FilePath, Target, load_config
from ._errors import Error
from ._publish import Exchange, Publication, all_published, only_published
from ._reader import Reader, Reading, ReadOptions
from ._signals import StopEvent, stop_condition
from ._values import Body, Duration, Job, Message, Published, Start
from ._worker import Options, Worker


class _Process:
    """What a client has in one process."""

    def __init__(self, config: Config) -> None:
        self.runtime = BlockingRuntime()
        self.http = BlockingHttp(config, self.runtime)
        self.cluster = Cluster(config, self.runtime, self.http)


class Client:
    """A client of one cluster. Threads may share it, and a child process may use it after a fork.

    target is a context folder, a URL, or a list of URLs. A client of a folder also learns of added and replaced nodes.
    Without ca_file, the client trusts the folder's ca.pem, or the system's roots. proxy is the URL of a forward
    proxy. token may be a function, which the client calls again before a JWT ends, and after a denial. The first call
    connects.
    """

    def __init__(
        self,
        target: Target,
        *,
        token: str | Callable[[], str] | None = None,
        ca_file: FilePath | None = None,
        proxy: str | None = None,
    ) -> None:
        self._config = load_config(target, token, ca_file, proxy)
        # By process id, because a fork copies no thread. A child leaves its parent's connections open.
        self._processes: dict[int, _Process] = {}
        self._close = weakref.finalize(self, _close_connections, self._processes)
        self._close.atexit = False  # a program's own exit handler may still publish

    def publish(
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
        """Returns once the message has the evidence in want, which is by default the queue's durability.

        It tries other nodes for up to timeout, and stores the message at most once. It raises Refused, BelowRequest or
        Indeterminate for any other outcome.
        """
        message = Message(body, headers=headers, key=key, delay=delay, ttl=ttl, priority=priority, group=group)
        return only_published(self._publish(Publication(queue, [message], want, within, timeout)))

    def publish_batch(
        self,
        queue: str,
        messages: Iterable[Body | Message],
        *,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> list[Published]:
        """Publishes any number of messages in few requests. It raises BatchError unless all have the evidence."""
        return all_published(self._publish(Publication(queue, messages, want, within, timeout)))

    def publish_to_exchange(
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
        """Is like publish, and returns once every queue that routing_key reaches has the message.

        A retry adds only the missing copies. It raises PartlyStored if some queues have the message, and the others
        have refused it. A message that reaches no queue is Refused, unless allow_unroutable is set.
        """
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
        return only_published(self._publish(publication))

    def publish_batch_to_exchange(
        self,
        exchange: str,
        messages: Iterable[Body | Message],
        *,
        allow_unroutable: bool = False,
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> list[Published]:
        """Is like publish_batch, for an exchange. Each Message has its own routing_key."""
        publication = Publication(Exchange(exchange, allow_unroutable), messages, want, within, timeout)
        return all_published(self._publish(publication))

    def work(
        self,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        batch: int = 1,
        ack_timeout: Duration | None = None,
        extend_limit: Duration | None = None,
        stop: StopEvent | None = None,
    ) -> None:
        """Calls handler for each message, in the calling thread and in concurrency - 1 others.

        A message is accepted when its handler returns. An exception is a failed attempt; see also Reject and
        RetryAfter. A receive asks for at least batch messages. Those that find no free handler within ack_timeout
        return to the queue. The lease of a running job is extended for extend_limit: by default without a limit, and
        never if that is negative.

        The worker stops when stop is set, or without stop at SIGINT or SIGTERM. It then withdraws the messages that it
        has not begun, waits for the running handlers, and returns. It raises Refused at an error that no retry cures.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError(ASYNC_HANDLER)
        process, options = self._process(), Options(concurrency, batch, ack_timeout, extend_limit)
        with stop_condition(stop) as stopped:
            worker = Worker(process.cluster, queue, options, stopped)
            BlockingHandlers(process.runtime, worker, handler).work(concurrency)

    def read(
        self,
        queue: str,
        *,
        start: Start = "first",
        follow: bool = False,
        name: str | None = None,
        reset: bool = False,
        stop: StopEvent | None = None,
        timeout: Duration = 30,
    ) -> Reader:
        """Returns an iterator over a queue's history, whose start is now fixed. It removes nothing.

        The reader ends with the last message that the queue has now, or with follow when stop is set. It raises Gap
        where it misses messages. A position that is stored under name replaces start, unless reset is set. Each request
        tries other nodes for up to timeout, but a reader that follows waits through any outage.
        While another reader has the name, the iterator waits.
        """
        process = self._process()
        reading = Reading(process.cluster, queue, ReadOptions(start, follow, name, reset, stop, timeout))
        reading.client = self
        return Reader(process.runtime.run(reading.open()), process.runtime)

    def close(self) -> None:
        """Closes the connections. Call it after all other calls have returned."""
        if self._close.detach() and (process := self._processes.get(os.getpid())):
            process.runtime.run(process.cluster.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _process(self) -> _Process:
        if not self._close.alive:
            raise RuntimeError("the client is closed")
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Process(self._config))

    def _publish(self, publication: Publication) -> list[Published | Error]:
        process = self._process()
        return process.runtime.run(publication.run(process.cluster))


def _close_connections(processes: dict[int, _Process]) -> None:
    """Runs in whichever thread collects the client, so it waits for nothing."""
    if process := processes.get(os.getpid()):
        process.http.close_connections()
