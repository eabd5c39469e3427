"""Taskiq with taskiq-aio-pika."""

import asyncio
import time

from checks import URL, end, soon, step
from taskiq import SimpleRetryMiddleware
from taskiq.api import run_receiver_task
from taskiq_aio_pika import AioPikaBroker, Queue

broker = AioPikaBroker(URL, delay_queue=Queue(name="taskiq.delay")).with_middlewares(SimpleRetryMiddleware())
seen = []


@broker.task(task_name="work", retry_on_error=True, max_retries=5)
async def work(x: str, failures: int = 0):
    seen.append(x)
    assert seen.count(x) > failures


async def main():
    broker.is_worker_process = True
    await broker.startup()
    worker = asyncio.create_task(run_receiver_task(broker))
    with step("100 tasks"):
        await asyncio.gather(*(work.kiq(str(i)) for i in range(100)))
        await soon(lambda: len(set(seen)) == 100)
    with step("retry"):
        await work.kiq("flaky", 2)
        await soon(lambda: seen.count("flaky") == 3)
    with step("delay"):
        began = time.time()
        await work.kicker().with_labels(delay=1).kiq("late")
        await soon(lambda: "late" in seen)
        assert time.time() - began > 0.9
    worker.cancel()
    end()


asyncio.run(main())
