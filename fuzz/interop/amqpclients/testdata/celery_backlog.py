"""Leaves Celery tasks in the broker of AMQP_URL if BACKLOG is "send". Otherwise runs them in a worker."""

import os
import signal

from celery import Celery, Task  # type: ignore[import-untyped]

app = Celery("celery_backlog", broker=os.environ["AMQP_URL"])
app.conf.worker_redirect_stdouts = False

OPTIONS: dict[str, dict[str, int]] = {
    "plain": {},
    "scheduled": {"countdown": 1},
    "expiring": {"expires": 3600},
    "limited": {"time_limit": 600, "soft_time_limit": 500},
    "retried": {},
}
waiting = set(OPTIONS)


def report(task: Task, name: str) -> None:
    if name == "retried" and task.request.retries == 0:
        raise task.retry(countdown=0)
    print("passed", name, flush=True)
    waiting.remove(name)
    if not waiting:
        signal.raise_signal(signal.SIGTERM)


job = app.task(report, name="report", bind=True)

if os.environ.get("BACKLOG") == "send":
    app.conf.broker_transport_options = {"confirm_publish": True}
    for name, options in OPTIONS.items():
        job.apply_async((name,), **options)
        print("passed", name)
else:
    app.worker_main(["--quiet", "worker", "--pool", "solo"])
