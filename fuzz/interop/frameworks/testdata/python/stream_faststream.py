"""FastStream with a stream, in the restart test."""

import asyncio

from faststream.rabbit import Channel, QueueType, RabbitBroker, RabbitQueue
from traffic import URL, handled, keep_sending_async

broker = RabbitBroker(URL, logger=None, default_channel=Channel(prefetch_count=10))
queue = RabbitQueue("fs.stream", queue_type=QueueType.STREAM, durable=True)


@broker.subscriber(queue, consume_args={"x-stream-offset": "first"})
async def work(number: int) -> None:
    handled(number)


async def main() -> None:
    await broker.start()
    await keep_sending_async(lambda number: broker.publish(number, queue))


asyncio.run(main())
