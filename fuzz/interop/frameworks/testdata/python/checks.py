"""What the applications share. Each prints `ok STEP` or `FAIL STEP: REASON`, and exits with 0 if no step has failed."""

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator
from typing import NoReturn

URL = os.environ["AMQP_URL"]
WAIT = 15  # seconds
failed: list[str] = []


@contextlib.contextmanager
def step(name: str) -> Iterator[None]:
    try:
        yield
        print("ok", name, flush=True)
    except Exception as e:
        failed.append(name)
        print(f"FAIL {name}: {e!r}"[:400], flush=True)


def until(condition: Callable[[], object], seconds: float = WAIT) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"not within {seconds} s"
        time.sleep(0.1)


async def soon(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(until, condition)


def end() -> NoReturn:
    """Exits without waiting for the framework's threads."""
    sys.stdout.flush()
    os._exit(bool(failed))
