"""The stop of workers by SIGINT and SIGTERM."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


class StopEvent(Protocol):
    """An Event of threading, asyncio or multiprocessing."""

    def is_set(self) -> bool: ...


class _Signals:
    """Handles the first signal for all workers of the main thread. A second signal has its earlier effect."""

    def __init__(self) -> None:
        self.workers: set[object] = set()
        self.received = False
        self._previous: dict[int, Any] = {}
        self._masks: dict[int, Iterable[int]] = {}  # by thread, during its fork

    def install(self) -> None:
        self.received = False
        self._previous = {number: signal.signal(number, self._receive) for number in STOP_SIGNALS}

    def restore(self) -> None:
        while self._previous:
            number, handler = self._previous.popitem()
            if signal.getsignal(number) == self._receive:  # otherwise the program has set its own since
                signal.signal(number, signal.SIG_DFL if handler is None else handler)

    def _receive(self, *_: object) -> None:
        self.received = True
        self.restore()

    def before_fork(self) -> None:
        """Blocks the signals. A child would lose one that arrives before it has the earlier handlers."""
        if self._previous:
            self._masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)

    def after_fork(self) -> None:
        if (mask := self._masks.pop(threading.get_ident(), None)) is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def after_fork_in_child(self) -> None:
        """A child has none of its parent's workers."""
        self.workers.clear()
        try:
            self.restore()
        finally:
            self.after_fork()


_signals = _Signals()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_signals.before_fork, after_in_parent=_signals.after_fork, after_in_child=_signals.after_fork_in_child
    )


@contextlib.contextmanager
def stop_condition(stop: StopEvent | None) -> Iterator[Callable[[], bool]]:
    """Yields a function that reports whether a worker has to stop."""
    if stop is not None:
        yield stop.is_set
        return
    if threading.current_thread() is not threading.main_thread():
        raise ValueError("only the main thread gets signals, so a worker in another thread needs the argument stop")
    if not _signals.workers:
        _signals.install()
    _signals.workers.add(worker := object())
    try:
        yield lambda: _signals.received
    finally:
        _signals.workers.discard(worker)
        if not _signals.workers:
            _signals.restore()
