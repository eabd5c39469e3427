"""The patterns RPC and Master of aio-pika. RPC learns of an expired call through a headers exchange."""

import asyncio

import aio_pika
from aio_pika.exceptions import ChannelPreconditionFailed, MessageProcessError
from aio_pika.patterns import RPC, Master, NackMessage
from checks import URL, WAIT, end, soon, step

seen = []


async def invert(*, x):
    return 1 / x


async def work(*, x, failures=0):
    seen.append(x)
    if seen.count(x) <= failures:
        raise NackMessage(requeue=True)


async def error_of(call):
    """Returns what the call raises. It is an error if the call does not end."""
    (result,) = await asyncio.wait_for(asyncio.gather(call, return_exceptions=True), WAIT)
    return result


async def main():
    connection = await aio_pika.connect_robust(URL)
    server, client = await RPC.create(await connection.channel()), await RPC.create(await connection.channel())
    await server.register("aio.invert", invert, auto_delete=True)
    with step("20 calls"):
        for i in range(1, 21):
            assert await asyncio.wait_for(client.call("aio.invert", {"x": i}), WAIT) == 1 / i
    with step("remote error"):
        error = await error_of(client.call("aio.invert", {"x": 0}))
        assert isinstance(error, ZeroDivisionError), error
    with step("unknown method"):
        error = await error_of(client.call("aio.nobody"))
        assert isinstance(error, MessageProcessError), error
    with step("expired call"):
        await server.channel.declare_queue("aio.idle", arguments={"x-dead-letter-exchange": RPC.DLX_NAME})
        error = await error_of(client.call("aio.idle", expiration=1))
        assert isinstance(error, TimeoutError), error
    master = Master(await connection.channel())
    await master.create_worker("aio.work", work, auto_delete=True)
    with step("100 tasks"):
        await asyncio.gather(*(master.create_task("aio.work", {"x": i}) for i in range(100)))
        await soon(lambda: len(set(seen)) == 100)
    with step("retry"):
        await master.create_task("aio.work", {"x": "flaky", "failures": 2})
        await soon(lambda: seen.count("flaky") == 3)
    for rpc in client, server:
        try:
            await rpc.close()
        except ChannelPreconditionFailed:
            # RabbitMQ can refuse to delete an auto-delete queue that it is deleting by itself.
            assert connection.transport.connection.server_properties["product"] == "RabbitMQ"
    await connection.close()
    end()


asyncio.run(main())
