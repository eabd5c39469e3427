"""Runs the handler of a Client's worker, in the calling thread and in further ones."""

import contextlib
import inspect
import os
import threading
from collections.abc import Callable
from queue import Empty, Queue

from ._blocking_runtime import BlockingRuntime
from ._values import Job
from ._worker import Worker

ASYNC_HANDLER = "the handler is async, so it needs an AsyncClient"


class BlockingHandlers:
    def __init__(self, runtime: BlockingRuntime, worker: Worker, handler: Callable[[Job], object]) -> None:
        self._runtime = runtime
        self._worker = worker
        self._handler = handler
        self._jobs: Queue[tuple[str, Job] | None] = Queue()  # None ends the threads
        self._exit: BaseException | None = None  # has stopped the worker, and is raised by work
        self._pid = os.getpid()

    def work(self, threads: int) -> None:
        with self._runtime.lock:
            working = self._runtime.spawn(self._worker.run(self))
        working.future.add_done_callback(lambda _: self._jobs.put(None))
        try:
            for _ in range(threads - 1):
                threading.Thread(target=self._serve, name="weida handler", daemon=True).start()
            self._serve()
        except BaseException as error:  # KeyboardInterrupt, while this thread has no job
            self._stop_with(error)
            self._serve()
        if self._exit:
            raise self._exit
        working.future.result()

    def start(self, receipt: str, job: Job) -> None:
        self._jobs.put((receipt, job))

    def interrupt(self, receipt: str) -> None:
        """A thread cannot be interrupted."""

    def _stop_with(self, error: BaseException) -> None:
        """Stops the worker. A KeyboardInterrupt does not wait for a worker that is stopping already."""
        if os.getpid() != self._pid:
            raise error
        with self._runtime.lock:
            if isinstance(error, KeyboardInterrupt) and self._worker.stopping():
                raise error
            self._exit = error
            self._worker.stop()

    def _serve(self) -> None:
        while item := self._next():
            self._handle(*item)
        self._jobs.put(None)  # for the next thread

    def _next(self) -> tuple[str, Job] | None:
        while True:
            # The main thread has to wake up to run a signal's handler, and a signal does not always interrupt it.
            with contextlib.suppress(Empty):
                return self._jobs.get(timeout=0.2)

    def _handle(self, receipt: str, job: Job) -> None:
        with self._runtime.lock:
            if not self._worker.begin(receipt):
                self._worker.withdraw(receipt)
                return
        failure: BaseException | None = None
        try:
            if inspect.iscoroutine(result := self._handler(job)):
                result.close()
                self._stop_with(failure := TypeError(ASYNC_HANDLER))
        except BaseException as error:
            failure = error
        if os.getpid() != self._pid:  # the handler has forked, and the job is its parent's
            raise failure or SystemExit
        try:
            if failure is not None and not isinstance(failure, Exception):
                self._stop_with(failure)
        finally:
            with self._runtime.lock:
                self._worker.finish(receipt, job, failure)
        if failure is not None:
            self._worker.report(job, failure)
