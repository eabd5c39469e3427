import asyncio

from faststream.rabbit import RabbitBroker, RabbitQueue
from traffic import URL, handled, keep_sending_async

broker = RabbitBroker(URL, logger=None)
queue = RabbitQueue("fs.traffic", durable=True)


@broker.subscriber(queue)
async def work(number: int):
    handled(number)


async def main():
    await broker.start()
    await keep_sending_async(lambda number: broker.publish(number, queue, persist=True))


asyncio.run(main())
