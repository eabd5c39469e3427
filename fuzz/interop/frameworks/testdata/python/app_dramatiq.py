"""Dramatiq with a worker in the same process."""

import logging
import time

import dramatiq
from checks import URL, WAIT, end, step, until
from dramatiq.brokers.rabbitmq import RabbitmqBroker

logging.basicConfig()
broker = RabbitmqBroker(url=URL)
dramatiq.set_broker(broker)
seen = []


@dramatiq.actor(max_retries=2, min_backoff=100, max_backoff=300)
def work(x, failures=0):
    seen.append(x)
    if seen.count(x) <= failures:
        raise ValueError(x)
    return x + "+"


dramatiq.Worker(broker).start()
with step("100 tasks"):
    for i in range(100):
        work.send(str(i))
    until(lambda: len(set(seen)) == 100)
with step("retry"):
    work.send("flaky", 2)
    until(lambda: seen.count("flaky") == 3)
with step("delay"):
    began = time.time()
    work.send_with_options(args=("late",), delay=1000)
    until(lambda: "late" in seen)
    assert time.time() - began > 0.9
with step("pipeline"):
    (work.message("p") | work.message()).run()
    until(lambda: "p+" in seen)
with step("dead letter"):
    work.send("bad", 99)
    until(lambda: broker.get_queue_message_counts("default")[2] == 1)
with step("join and flush"):
    broker.join("default", timeout=WAIT * 1000)
    broker.flush_all()
    assert broker.get_queue_message_counts("default") == (0, 0, 0)
end()
