"""FastStream's RabbitBroker."""

import asyncio

from checks import URL, WAIT, end, soon, step
from faststream import AckPolicy
from faststream.rabbit import ExchangeType, RabbitBroker, RabbitExchange, RabbitQueue

broker, seen = RabbitBroker(URL), []
topic = RabbitExchange("fs.topic", type=ExchangeType.TOPIC)


def dead_letters_to(queue):
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


@broker.subscriber("fs.in")
@broker.subscriber(RabbitQueue("fs.logs", routing_key="*.info"), topic)
async def note(x: str):
    seen.append(x)
    return x + "!"


@broker.subscriber("fs.flaky", ack_policy=AckPolicy.NACK_ON_ERROR)
async def flaky(x: str):
    seen.append(x)
    assert seen.count(x) > 2


@broker.subscriber(RabbitQueue("fs.bad", arguments=dead_letters_to("fs.in")))
async def bad(x: str):
    raise ValueError(x)


async def main():
    await broker.start()
    with step("100 messages"):
        await asyncio.gather(*(broker.publish(f"m{i}", "fs.in") for i in range(100)))
        await soon(lambda: len(set(seen)) == 100)
    with step("topic"):
        await broker.publish("t", exchange=topic, routing_key="a.info")
        await soon(lambda: "t" in seen)
    with step("retry"):
        await broker.publish("flaky", "fs.flaky")
        await soon(lambda: seen.count("flaky") == 3)
    with step("dead letter"):
        await broker.publish("bad", "fs.bad")
        await soon(lambda: "bad" in seen)
    with step("delay"):
        await broker.declare_queue(RabbitQueue("fs.wait", arguments=dead_letters_to("fs.in")))
        await broker.publish("late", "fs.wait", expiration=1)
        await soon(lambda: "late" in seen)
    with step("20 requests"):
        for i in range(20):
            assert await (await broker.request(f"r{i}", "fs.in", timeout=WAIT)).decode() == f"r{i}!"
    await broker.stop()
    end()


asyncio.run(main())
