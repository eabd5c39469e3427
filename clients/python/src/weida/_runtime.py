"""What the code that both clients share needs in order to wait.

That code consists of coroutines. AsyncClient runs them on the program's event loop, and Client runs them in threads,
without a loop. In both, only one coroutine of a client runs at a time, until its next await.
"""

from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol, TypeAlias, TypeVar

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
Call: TypeAlias = Coroutine[Any, Any, T]


class Task(Protocol[T_co]):
    def done(self) -> bool: ...

    async def result(self) -> T_co:
        """Waits for the task. The task goes on if the waiter is interrupted."""

    def cancel(self) -> None:
        """Cancels a task of asyncio. A thread has to end by itself."""


class Condition(Protocol):
    def notify(self) -> None: ...

    async def until(self, holds: Callable[[], object]) -> None:
        """Returns once holds is true. Whatever makes it true must call notify."""


class Runtime(Protocol):
    async def sleep(self, seconds: float) -> None: ...

    async def call(self, function: Callable[[], object]) -> object:
        """Calls a function of the program, while the other coroutines run."""

    def condition(self) -> Condition: ...

    def semaphore(self, size: int) -> AbstractAsyncContextManager[None]: ...

    def spawn(self, call: Call[T]) -> Task[T]: ...

    async def close(self) -> None:
        """Cancels the spawned tasks, and waits for them."""
