"""The runtime of AsyncClient, which is the program's event loop."""

import asyncio
import inspect
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Generic

from ._blocking_runtime import start_thread
from ._runtime import Call, T


class _Task(Generic[T]):
    def __init__(self, task: asyncio.Task[T]) -> None:
        self._task = task

    def done(self) -> bool:
        return self._task.done()

    async def result(self) -> T:
        return await asyncio.shield(self._task)

    def cancel(self) -> None:
        self._task.cancel()


class _Condition:
    def __init__(self) -> None:
        self._changed = asyncio.Event()

    def notify(self) -> None:
        self._changed.set()

    async def until(self, holds: Callable[[], object]) -> None:
        while not holds():
            self._changed.clear()
            await self._changed.wait()


class AsyncRuntime:
    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def call(self, function: Callable[[], object]) -> object:
        future: Future[object] = Future()
        future.set_running_or_notify_cancel()  # a thread cannot be cancelled
        start_thread(future, function)  # handlers may have filled the loop's pool
        result = await asyncio.wrap_future(future)
        return await result if inspect.isawaitable(result) else result

    def condition(self) -> _Condition:
        return _Condition()

    def semaphore(self, size: int) -> asyncio.Semaphore:
        return asyncio.Semaphore(size)

    def spawn(self, call: Call[T]) -> _Task[T]:
        task = asyncio.create_task(call)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return _Task(task)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.remove(task)
        if not task.cancelled():
            task.exception()  # asyncio would log an exception that nobody waits for

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
