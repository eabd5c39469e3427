"""An ordinary pika worker, which knows nothing of message groups. It appends a line for each job to a shared file."""

import os
import random
import sys
import time

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.spec import Basic


def handle(channel: BlockingChannel, method: Basic.Deliver, _properties: pika.BasicProperties, body: bytes) -> None:
    assert method.delivery_tag is not None
    time.sleep(random.random() / 50)
    if random.random() < 0.05:
        channel.basic_nack(method.delivery_tag)
        return
    with open(sys.argv[1], "ab", buffering=0) as log:
        log.write(body + b"\n")
    channel.basic_ack(method.delivery_tag)


while True:
    try:
        url = random.choice(os.environ["AMQP_URLS"].split())
        jobs = pika.BlockingConnection(pika.URLParameters(url)).channel()
        jobs.basic_qos(prefetch_count=5)
        jobs.basic_consume("jobs", handle)
        jobs.start_consuming()
    except (pika.exceptions.AMQPError, OSError):
        time.sleep(0.2)
