"""The runtime of Client. It uses only threads, locks and sleep, which gevent replaces with its own."""

import functools
import threading
import time
from collections.abc import Callable, Generator
from concurrent.futures import Future
from typing import Any, Generic

from ._runtime import Call, T

# A closed client waits this long for its threads. That of an abandoned worker runs until its handlers return.
CLOSE_WAIT = 1.0


class Blocking(Generic[T]):
    """A function that blocks. To await it calls it in the same thread, while the client's other coroutines may run."""

    def __init__(self, function: Callable[[], T]) -> None:
        self._function = function

    def __await__(self) -> Generator[Callable[[], T], Any, T]:
        result: T = yield self._function
        return result


class _Task(Generic[T]):
    def __init__(self, ended: threading.Condition) -> None:
        self._ended = ended
        self.future: Future[T] = Future()
        self.future.add_done_callback(self._notify)

    def _notify(self, _: Future[T]) -> None:
        with self._ended:
            self._ended.notify_all()

    def done(self) -> bool:
        return self.future.done()

    async def result(self) -> T:
        # This also releases the lock if an outer call holds it, as when a handler of the log publishes.
        self._ended.wait_for(self.future.done)
        return self.future.result()

    def cancel(self) -> None:
        pass


class _Condition:
    def __init__(self, condition: threading.Condition) -> None:
        self._condition = condition

    def notify(self) -> None:
        self._condition.notify_all()

    async def until(self, holds: Callable[[], object]) -> None:
        self._condition.wait_for(holds)


class _Semaphore:
    def __init__(self, size: int) -> None:
        self._semaphore = threading.Semaphore(size)

    async def __aenter__(self) -> None:
        await Blocking(self._semaphore.acquire)

    async def __aexit__(self, *_: object) -> None:
        self._semaphore.release()


class BlockingRuntime:
    def __init__(self) -> None:
        # A thread holds the lock while it runs shared code. It is reentrant, because a signal's handler may publish.
        self.lock = threading.RLock()
        self._threads: set[threading.Thread] = set()

    def run(self, call: Call[T]) -> T:
        """Runs a coroutine in the calling thread."""
        resume: Callable[[], Any] = functools.partial(call.send, None)
        while True:
            with self.lock:
                try:
                    function = resume()
                except StopIteration as end:
                    result: T = end.value
                    return result
            try:
                resume = functools.partial(call.send, function())
            except BaseException as error:
                resume = functools.partial(call.throw, error)

    async def sleep(self, seconds: float) -> None:
        await Blocking(lambda: time.sleep(seconds))

    async def call(self, function: Callable[[], object]) -> object:
        return await Blocking(function)

    def condition(self) -> _Condition:
        return _Condition(threading.Condition(self.lock))

    def semaphore(self, size: int) -> _Semaphore:
        return _Semaphore(size)

    def spawn(self, call: Call[T]) -> _Task[T]:
        task: _Task[T] = _Task(threading.Condition(self.lock))
        thread = start_thread(task.future, lambda: self.run(call))
        self._threads = {other for other in self._threads if other.is_alive()} | ({thread} if thread else set())
        return task

    async def close(self) -> None:
        deadline = time.monotonic() + CLOSE_WAIT
        for thread in self._threads:
            await Blocking(functools.partial(thread.join, max(deadline - time.monotonic(), 0)))


def start_thread(future: Future[T], function: Callable[[], T]) -> threading.Thread | None:
    """Calls function in a new thread. An interpreter that exits starts no thread, so the caller then calls it."""

    def call() -> None:
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    thread = threading.Thread(target=call, name="weida", daemon=True)
    try:
        thread.start()
    except RuntimeError:
        call()
        return None
    return thread
