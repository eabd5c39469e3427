"""Runs the handler of an AsyncClient's worker, in a task for each job."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable

from ._values import Job
from ._worker import Worker


class AsyncHandlers:
    def __init__(self, worker: Worker, handler: Callable[[Job], Awaitable[object]]) -> None:
        self._worker = worker
        self._handler = handler
        self._tasks: dict[str, asyncio.Task[None]] = {}  # by receipt

    async def work(self) -> None:
        """Works until the worker stops. A cancellation also cancels the handlers, and is otherwise a stop."""
        working = asyncio.create_task(self._worker.run(self))
        try:
            await asyncio.shield(working)
        except asyncio.CancelledError:
            self._worker.stop()
            for task in self._tasks.values():
                task.cancel()
            await working
            raise

    def start(self, receipt: str, job: Job) -> None:
        self._tasks[receipt] = asyncio.create_task(self._handle(receipt, job))
        self._tasks[receipt].add_done_callback(functools.partial(self._end, receipt))

    def interrupt(self, receipt: str) -> None:
        if task := self._tasks.get(receipt):
            task.cancel()

    async def _handle(self, receipt: str, job: Job) -> None:
        if not await self._worker.await_turn(receipt):
            return
        try:
            if inspect.isawaitable(result := self._handler(job)):
                await result
        except BaseException as error:
            self._worker.finish(receipt, job, error)
            if not isinstance(error, Exception):
                raise
            self._worker.report(job, error)
        else:
            self._worker.finish(receipt, job, None)

    def _end(self, receipt: str, _: asyncio.Task[None]) -> None:
        del self._tasks[receipt]
        self._worker.withdraw(receipt)  # it is unfinished only if its handler was never called
