import asyncio

from taskiq.api import run_receiver_task
from taskiq_aio_pika import AioPikaBroker
from traffic import URL, handled, keep_sending_async

broker = AioPikaBroker(URL)


@broker.task(task_name="work")
async def work(number: int):
    handled(number)


async def main():
    broker.is_worker_process = True
    await broker.startup()
    await asyncio.gather(run_receiver_task(broker), keep_sending_async(work.kiq))


asyncio.run(main())
