"""What the applications of the restart test share. restart_test.go describes their output."""

import asyncio
import contextlib
import itertools
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator

URL = os.environ["AMQP_URL"]
PAUSE = 0.05  # seconds between two sends


def report(event: str, number: int) -> None:
    # One write keeps the line whole, and Celery replaces sys.stdout.
    os.write(1, f"{event} {number}\n".encode())


def handled(number: int) -> None:
    report("handled", number)


@contextlib.contextmanager
def sending(number: int) -> Iterator[None]:
    try:
        yield
    except Exception as e:
        print(f"send {number}: {e!r}", file=sys.stderr)
        report("failed", number)
    else:
        report("sent", number)


def keep_sending(send: Callable[[int], object]) -> None:
    for number in itertools.count(1):
        with sending(number):
            send(number)
        time.sleep(PAUSE)


async def keep_sending_async(send: Callable[[int], Awaitable[object]]) -> None:
    for number in itertools.count(1):
        with sending(number):
            await send(number)
        await asyncio.sleep(PAUSE)
