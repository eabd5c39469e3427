"""The blocking client. It runs the code of the asyncio client in a thread of its own."""

import asyncio
import contextlib
import inspect
import os
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterable, Mapping
from concurrent.futures import Future
from queue import Empty, SimpleQueue
from typing import Any, Self, TypeVar

from ._cluster import Cluster
from ._config import Config, FilePath, Target, load_config
from ._errors import Error
from ._publish import Exchange, Publication, all_published, only_published
from ._signals import StopEvent, stop_condition
from ._values import Body, Duration, Job, Message, Published
from ._worker import Worker

T = TypeVar("T")


class _Background:
    """An event loop in a thread, and the connections that belong to it."""

    def __init__(self, config: Config) -> None:
        self.cluster = Cluster(config)
        self._pid = os.getpid()
        self._closed = asyncio.Event()
        self._loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self._run, name="weida", daemon=True)
        self.thread.start()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._closed.wait())
            runner.run(self.cluster.close())

    def start(self, call: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(call, self._loop)

    def close(self) -> None:
        if os.getpid() == self._pid:
            self._loop.call_soon_threadsafe(self._closed.set)


class _Handlers:
    """Passes jobs from the event loop to the threads that run the handler."""

    def __init__(self, handler: Callable[[Job], object], stopped: Callable[[], bool]) -> None:
        self._handler = handler
        self._stopped = stopped
        self._jobs: SimpleQueue[tuple[Job, Future[None]] | None] = SimpleQueue()
        self.exit: BaseException | None = None  # stops the worker, and is raised by work

    def stopping(self) -> bool:
        return self.exit is not None or self._stopped()

    def stop_with(self, error: BaseException) -> None:
        """Stops the worker. A KeyboardInterrupt does not wait for a worker that is stopping already."""
        if isinstance(error, KeyboardInterrupt) and self.stopping():
            raise error
        self.exit = error

    async def handle(self, job: Job) -> None:
        done: Future[None] = Future()
        self._jobs.put((job, done))
        await asyncio.wrap_future(done)

    def serve(self) -> None:
        while item := self._next():
            job, done = item
            try:
                if inspect.iscoroutine(result := self._handler(job)):
                    result.close()
                    self.exit = TypeError(_ASYNC_HANDLER)
                    raise self.exit
                done.set_result(None)
            except Exception as error:
                # A Future of asyncio cannot hold a StopIteration.
                done.set_exception(RuntimeError(repr(error)) if isinstance(error, StopIteration) else error)
            except BaseException as error:
                try:
                    self.stop_with(error)
                finally:
                    done.set_exception(RuntimeError(f"the handler has raised {error!r}"))
        self.end()  # for the next thread

    def _next(self) -> tuple[Job, Future[None]] | None:
        while True:
            # The main thread has to wake up to run a signal's handler, and a signal does not always interrupt it.
            with contextlib.suppress(Empty):
                return self._jobs.get(timeout=0.2)

    def end(self) -> None:
        self._jobs.put(None)


_ASYNC_HANDLER = "the handler is async, so it needs an AsyncClient"


class Client:
    """A client of one cluster. Threads may share it, and a child process may use it after a fork.

    target is a context folder, a URL, or a list of URLs. A client of a folder also learns of added and replaced nodes.
    Without ca_file, the client trusts the folder's ca.pem, or the system's roots. The first call connects.
    """

    def __init__(self, target: Target, *, token: str | None = None, ca_file: FilePath | None = None) -> None:
        self._config = load_config(target, token, ca_file)
        # By process id, because a fork copies no thread. A child leaves its parent's connections open.
        self._backgrounds: dict[int, _Background] = {}
        self._close = weakref.finalize(self, _close_all, self._backgrounds)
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
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> Published:
        """Returns once the message has the evidence in want, which is by default the queue's durability.

        It tries other nodes for up to timeout, and stores the message at most once. It raises Refused, BelowRequest or
        Indeterminate for any other outcome.
        """
        message = Message(body, headers=headers, key=key, delay=delay, ttl=ttl, priority=priority)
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
        want: str | None = None,
        within: Duration | None = None,
        timeout: Duration = 30,
    ) -> Published:
        """Is like publish, and returns once every queue that routing_key reaches has the message.

        A retry adds only the missing copies. It raises PartlyStored if some queues have the message, and the others
        have refused it. A message that reaches no queue is Refused, unless allow_unroutable is set.
        """
        message = Message(
            body, headers=headers, key=key, delay=delay, ttl=ttl, priority=priority, routing_key=routing_key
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
        stop: StopEvent | None = None,
    ) -> None:
        """Calls handler for each message, in the calling thread and in concurrency - 1 others.

        A message is accepted when its handler returns. An exception is a failed attempt; see also Reject and
        RetryAfter. A receive asks for at least batch messages. Their leases are extended until they are settled.

        The worker stops when stop is set, or without stop at SIGINT or SIGTERM. It then withdraws the messages that it
        has not begun, waits for the running handlers, and returns. It raises Refused at an error that no retry cures.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError(_ASYNC_HANDLER)
        background = self._background()
        with stop_condition(stop) as stopped:
            handlers = _Handlers(handler, stopped)
            cluster = background.cluster
            worker = Worker(cluster, queue, handlers.handle, handlers.stopping, concurrency, batch, ack_timeout)
            working = background.start(worker.run())
            working.add_done_callback(lambda _: handlers.end())
            try:
                for _ in range(concurrency - 1):
                    threading.Thread(target=handlers.serve, name="weida handler", daemon=True).start()
                handlers.serve()
            except BaseException as error:  # KeyboardInterrupt, while this thread has no job
                handlers.stop_with(error)
                handlers.serve()
        if handlers.exit:
            raise handlers.exit
        working.result()

    def close(self) -> None:
        """Closes the connections. Call it after all other calls have returned."""
        self._close()
        if background := self._backgrounds.get(os.getpid()):
            background.thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _background(self) -> _Background:
        if not self._close.alive:
            raise RuntimeError("the client is closed")
        pid = os.getpid()
        if pid not in self._backgrounds:
            created = _Background(self._config)
            if self._backgrounds.setdefault(pid, created) is not created:  # another thread was first
                created.close()
        return self._backgrounds[pid]

    def _publish(self, publication: Publication) -> list[Published | Error]:
        background = self._background()
        publishing = background.start(publication.run(background.cluster))
        try:
            return publishing.result()
        finally:
            publishing.cancel()  # after a KeyboardInterrupt


def _close_all(backgrounds: dict[int, _Background]) -> None:
    for background in backgrounds.values():
        background.close()
