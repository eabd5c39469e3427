"""Runs a Celery worker with default settings against the broker in AMQP_URL, and checks tasks, results and control.

With CHECK_CONFIRMS=1, publishes are confirmed.
"""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from celery import Celery, Task, chain  # type: ignore[import-untyped]
from celery.exceptions import TimeoutError as ResultTimeoutError  # type: ignore[import-untyped]
from celery.result import AsyncResult  # type: ignore[import-untyped]

WAIT = 20  # seconds for a result

app = Celery("celery_checks", broker=os.environ["AMQP_URL"], backend="rpc://")
if os.environ.get("CHECK_CONFIRMS"):
    app.conf.broker_transport_options = {"confirm_publish": True}


def sum_of(a: int, b: int) -> int:
    return a + b


def now() -> float:
    return time.time()


def fail_once(task: Task) -> int:
    if task.request.retries == 0:
        raise task.retry(countdown=1)
    return int(task.request.retries)


add = app.task(sum_of, name="add")
clock = app.task(now, name="clock")
flaky = app.task(fail_once, name="flaky", bind=True, acks_late=True)


def later(seconds: float, *results: AsyncResult) -> list[float]:
    """Reads results after they have arrived.

    A waiting Celery client cancels its consumer and declares its auto-delete queue again every second. On RabbitMQ, a
    result that arrives in between is lost.
    """
    time.sleep(seconds)
    return [r.get(timeout=WAIT) for r in results]


def ping() -> None:
    deadline = time.monotonic() + 120
    while not app.control.ping(timeout=1):
        assert time.monotonic() < deadline, "the worker does not answer"


def result() -> None:
    assert add.delay(2, 3).get(timeout=WAIT) == 5


def burst() -> None:
    results = [add.delay(i, i) for i in range(20)]
    assert [r.get(timeout=WAIT) for r in results] == list(range(0, 40, 2))


def chained() -> None:
    assert chain(add.s(1, 2), add.s(4))().get(timeout=WAIT) == 7


def countdown() -> None:
    scheduled = add.apply_async((1, 1), countdown=5)
    try:
        scheduled.get(timeout=2)
    except ResultTimeoutError:
        assert later(4, scheduled) == [2]
    else:
        raise AssertionError("the task ran early")


def retry() -> None:
    assert later(3, flaky.delay()) == [1]


def expires() -> None:
    assert add.apply_async((3, 4), expires=60).get(timeout=WAIT) == 7


def prefetch() -> None:
    """The worker holds scheduled tasks unacknowledged, and raises its prefetch so that other tasks still arrive."""
    due = time.time() + 10
    held = [add.apply_async((i, 0), countdown=10) for i in range(10)]
    ran, *sums = later(13, clock.delay(), *held)
    assert ran < due, f"the task ran {ran - due:.1f} s after the scheduled ones were due"
    assert sums == list(range(10))


CHECKS: list[Callable[[], None]] = [ping, result, burst, chained, countdown, retry, expires, prefetch]


def main() -> None:
    socket.setdefaulttimeout(60)
    command = [sys.executable, "-m", "celery", "-A", "celery_checks", "worker", "-c", "2", "-n", "checks@localhost"]
    with subprocess.Popen(command, cwd=Path(__file__).parent, stdout=subprocess.DEVNULL) as worker:
        try:
            for check in CHECKS:
                check()
                print("passed", check.__name__, flush=True)
        finally:
            worker.terminate()


if __name__ == "__main__":
    main()
