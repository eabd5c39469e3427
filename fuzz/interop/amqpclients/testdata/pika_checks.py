"""Checks common messaging patterns with pika against the broker in AMQP_URL. Arguments select checks by name."""

import contextlib
import os
import signal
import sys
import time
import traceback
import uuid
from collections.abc import Callable, Iterator
from types import FrameType
from typing import NamedTuple

from pika import BasicProperties, BlockingConnection, URLParameters
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError
from pika.spec import Basic

WAIT = 60  # seconds for one check


class Delivery(NamedTuple):
    method: Basic.Deliver | Basic.GetOk
    properties: BasicProperties
    body: bytes

    @property
    def tag(self) -> int:
        assert self.method.delivery_tag is not None
        return self.method.delivery_tag


class Session:
    """One connection with a confirming channel. It deletes the queues and exchanges that it declared."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.connection = stack.enter_context(BlockingConnection(URLParameters(os.environ["AMQP_URL"])))
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.publish = self.channel.basic_publish

    def queue(self, **arguments: int | str) -> str:
        name = "pika-" + uuid.uuid4().hex
        self.channel.queue_declare(name, durable=True, arguments={k.replace("_", "-"): v for k, v in arguments.items()})
        self.stack.callback(lambda: self.connection.channel().queue_delete(name))
        return name

    def exchange(self, kind: str) -> str:
        name = "pika-" + uuid.uuid4().hex
        self.channel.exchange_declare(name, kind)
        self.stack.callback(lambda: self.connection.channel().exchange_delete(name))
        return name

    def temporary(self, exchange: str = "", *keys: str) -> str:
        name = str(self.channel.queue_declare("", exclusive=True).method.queue)
        for key in keys:
            self.channel.queue_bind(name, exchange, key)
        return name

    def listen(self, queue: str, auto_ack: bool = False) -> list[Delivery]:
        got: list[Delivery] = []
        self.channel.basic_consume(queue, lambda _, *delivery: got.append(Delivery(*delivery)), auto_ack)
        return got

    def expect(self, got: list[Delivery], *bodies: bytes) -> None:
        """Waits for the bodies, and a little longer to see that no more arrive."""
        while len(got) < len(bodies):
            self.connection.process_data_events(0.05)
        self.connection.sleep(0.2)
        assert [d.body for d in got] == list(bodies), got

    def get(self, queue: str) -> Delivery:
        while True:
            method, properties, body = self.channel.basic_get(queue)
            if method is not None and properties is not None and body is not None:
                return Delivery(method, properties, body)
            time.sleep(0.02)

    def replace_channel(self) -> None:
        self.channel.close()
        self.channel = self.connection.channel()


Check = Callable[[Session], None]
CHECKS: dict[str, Check] = {}


def check(f: Check) -> Check:
    CHECKS[f.__name__] = f
    return f


@contextlib.contextmanager
def raises(kind: type[Exception], code: int | None = None) -> Iterator[None]:
    try:
        yield
    except kind as error:
        assert getattr(error, "reply_code", None) == code, error
    else:
        raise AssertionError(f"no {kind.__name__}")


@check
def hello(s: Session) -> None:
    queue = s.queue()
    s.publish("", queue, b"hello")
    s.expect(s.listen(queue, auto_ack=True), b"hello")


@check
def prefetch(s: Session) -> None:
    queue = s.queue()
    for body in b"1", b"2", b"3", b"4":
        s.publish("", queue, body, BasicProperties(delivery_mode=2))
    s.channel.basic_qos(prefetch_count=2)
    got = s.listen(queue)
    s.expect(got, b"1", b"2")
    s.channel.basic_ack(got[1].tag, multiple=True)
    s.expect(got, b"1", b"2", b"3", b"4")


@check
def redelivery(s: Session) -> None:
    queue = s.queue()
    s.publish("", queue, b"x")
    first = s.get(queue)
    s.channel.basic_nack(first.tag, requeue=True)
    second = s.get(queue)
    s.replace_channel()
    third = s.get(queue)
    assert [d.method.redelivered for d in (first, second, third)] == [False, True, True]


@check
def ack_after_cancel(s: Session) -> None:
    queue = s.queue()
    s.publish("", queue, b"x")
    got = s.listen(queue)
    s.expect(got, b"x")
    s.channel.basic_cancel(s.channel.consumer_tags[0])
    s.publish("", queue, b"y")
    s.channel.basic_ack(got[0].tag)
    s.replace_channel()
    s.expect(s.listen(queue, auto_ack=True), b"y")


@check
def properties(s: Session) -> None:
    queue = s.queue()
    headers = {"Mixed Case": "x", "n": 2**40, "none": None, "list": [1, "a", True], "table": {"raw": b"\xff\x00"}}
    sent = BasicProperties(content_type="a/b", correlation_id="c", message_id="m", timestamp=7, headers=headers)
    body = os.urandom(1_500_000)
    s.publish("", queue, body, sent)
    got = s.get(queue)
    assert got.body == body
    assert vars(got.properties) == vars(sent), got.properties


@check
def fanout(s: Session) -> None:
    exchange = s.exchange("fanout")
    lists = [s.listen(s.temporary(exchange, ""), auto_ack=True) for _ in range(2)]
    s.publish(exchange, "any", b"all")
    for got in lists:
        s.expect(got, b"all")


@check
def direct(s: Session) -> None:
    exchange = s.exchange("direct")
    got = s.listen(s.temporary(exchange, "error", "warning"), auto_ack=True)
    for key in "info", "warning", "error":
        s.publish(exchange, key, key.encode())
    s.expect(got, b"warning", b"error")
    assert (got[0].method.exchange, got[0].method.routing_key) == (exchange, "warning")


@check
def topic(s: Session) -> None:
    exchange = s.exchange("topic")
    got = s.listen(s.temporary(exchange, "kern.#", "*.critical"), auto_ack=True)
    for key in "kern", "kern.critical", "a.b.critical", "disk.critical":
        s.publish(exchange, key, key.encode())
    s.expect(got, b"kern", b"kern.critical", b"disk.critical")


def call(s: Session, reply_to: str) -> None:
    server = Session(s.stack)
    queue = server.queue()
    replies = s.listen(reply_to, auto_ack=True)
    s.publish("", queue, b"ping", BasicProperties(reply_to=reply_to, correlation_id="17"))
    request = server.get(queue).properties
    assert isinstance(request.reply_to, str)
    server.publish("", request.reply_to, b"pong", BasicProperties(correlation_id=request.correlation_id))
    s.expect(replies, b"pong")
    assert replies[0].properties.correlation_id == "17"


@check
def rpc(s: Session) -> None:
    call(s, s.temporary())


@check
def direct_reply_to(s: Session) -> None:
    call(s, "amq.rabbitmq.reply-to")


@check
def unroutable(s: Session) -> None:
    exchange = s.exchange("direct")
    s.publish(exchange, "nobody", b"x")
    with raises(UnroutableError):
        s.publish(exchange, "nobody", b"x", mandatory=True)


@check
def full_queue(s: Session) -> None:
    queue = s.queue(x_max_length=1, x_overflow="reject-publish")
    s.publish("", queue, b"1")
    with raises(NackError):
        s.publish("", queue, b"2")


@check
def dead_letters(s: Session) -> None:
    dead = s.queue()
    queue = s.queue(x_dead_letter_exchange="", x_dead_letter_routing_key=dead)
    s.publish("", queue, b"rejected")
    s.channel.basic_reject(s.get(queue).tag, requeue=False)
    s.publish("", queue, b"expired", BasicProperties(expiration="50"))
    got = s.listen(dead, auto_ack=True)
    s.expect(got, b"rejected", b"expired")
    assert [(d.properties.headers or {})["x-death"][0]["reason"] for d in got] == ["rejected", "expired"]


@check
def errors(s: Session) -> None:
    queue, exclusive, other = s.queue(), s.temporary(), Session(s.stack)
    with raises(ChannelClosedByBroker, 404):
        s.connection.channel().queue_declare("pika-missing", passive=True)
    with raises(ChannelClosedByBroker, 405):
        other.connection.channel().basic_get(exclusive)
    with raises(ChannelClosedByBroker, 406):
        s.connection.channel().queue_declare(queue, durable=True, arguments={"x-message-ttl": 5})


def timed_out(_signal: int, _frame: FrameType | None) -> None:
    raise AssertionError(f"no result within {WAIT} s")


def main() -> int:
    signal.signal(signal.SIGALRM, timed_out)
    status = 0
    for name in sys.argv[1:] or CHECKS:
        signal.alarm(WAIT)
        try:
            with contextlib.ExitStack() as stack:
                CHECKS[name](Session(stack))
            print("passed", name, flush=True)
        except Exception:
            status = 1
            print("FAILED", name, traceback.format_exc(), flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
