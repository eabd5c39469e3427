"""Celery.

MODE=flower has default queues, events and Flower. MODE=quorum has its manual's settings for quorum queues.
"""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.request

from celery import Celery, group
from checks import URL, WAIT, end, step, until

MODE = os.environ["MODE"]
app = Celery("app_celery", broker=URL, backend="rpc://")
app.conf.task_default_queue = "celery-" + MODE
if MODE == "quorum":
    app.conf.update(
        task_default_queue_type="quorum",
        task_default_exchange_type="topic",
        broker_transport_options={"confirm_publish": True},
    )


@app.task(name="work", bind=True)
def work(self, x, failures=0):
    if self.request.retries < failures:
        raise self.retry(countdown=1)
    return x


def celery(*args):
    return subprocess.Popen(
        [sys.executable, "-m", "celery", "-A", "app_celery", *args],
        stdout=sys.stderr,
        env={**os.environ, "FLOWER_UNAUTHENTICATED_API": "true"},
    )


def flower(path):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/{path}", timeout=WAIT) as response:
            return json.load(response)
    except OSError:
        return {}


if __name__ == "__main__":
    children = [celery("worker", "-c2", "-E", "-n", MODE + "@local")]
    if MODE == "flower":  # fuzz/interop/rabbitapi tests its page of queue lengths.
        with socket.create_server(("127.0.0.1", 0)) as s:
            port = s.getsockname()[1]
        children.append(celery("flower", "--address=127.0.0.1", f"--port={port}"))
    with step("task"):
        assert work.delay(1).get(45) == 1
    with step("group"):
        assert group(work.s(i) for i in range(20))().get(WAIT) == list(range(20))
    with step("countdown"):
        began = time.time()
        assert work.apply_async((2,), countdown=3).get(WAIT) == 2 and time.time() - began > 1.9
    with step("retry"):
        assert work.delay(3, 2).get(WAIT) == 3
    if MODE == "flower":
        with step("Flower lists the worker"):
            until(lambda: "flower@local" in flower("workers?refresh=1"), 30)
        with step("Flower follows a task"):
            result = work.delay(4)
            until(lambda: flower("task/info/" + result.id).get("state") == "SUCCESS")
    for child in children:
        child.terminate()
    end()
