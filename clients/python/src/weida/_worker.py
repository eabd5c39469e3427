"""The worker loop: it receives messages, runs handlers, extends leases and settles."""

import asyncio
import base64
import functools
import json
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable
from itertools import islice

from ._cluster import Cluster, queue_path, retry_pause
from ._errors import Indeterminate, Refused, Reject, RetryAfter
from ._http import Request
from ._node import Failure, Json
from ._values import Duration, Job, format_duration, parse_duration, seconds

log = logging.getLogger("weida")

RECEIVE_MAX = 256
SETTLE_MAX = 1000
DEFAULT_ACK_TIMEOUT = 30.0
# A stopping worker waits for its receive. If it left, an answer on its way would cost the messages an attempt.
RECEIVE_WAIT = 2.0
SETTLE_TIMEOUT_MIN = 1.0
SETTLE_TIMEOUT_MAX = 5.0
# How long a stopping worker tries to store its last settlements.
FLUSH_TIMEOUT = 30.0
STOP_POLL = 0.05


def settle_timeout(ack_timeout: float, failures: int) -> float:
    """Leaves time to try another node before a lease ends. It grows with failures, because all nodes may be slow."""
    return min(max(ack_timeout / 4, SETTLE_TIMEOUT_MIN) * 2.0 ** min(failures, 10), SETTLE_TIMEOUT_MAX)


class Retries:
    """Paces the attempts of a request that is repeated without a limit, and reports an outage."""

    def __init__(self, queue: str) -> None:
        self._queue = queue
        self.failures = 0

    async def pause(self, failure: Failure) -> None:
        if not failure.temporary:
            raise Refused(failure.detail, code=failure.code) from None
        self.failures += 1
        level = logging.WARNING if self.failures % 60 == 5 else logging.DEBUG
        log.log(level, "queue %r: trying again: %s", self._queue, failure.detail)
        await asyncio.sleep(retry_pause(self.failures))


class Leases:
    """Extends the leases of a worker's messages until they are settled, and stores their settlements."""

    def __init__(self, cluster: Cluster, queue: str) -> None:
        self._cluster = cluster
        self._queue = queue
        self.held: set[str] = set()  # the receipts that are neither settled nor lost
        self.unsent: dict[str, Json] = {}  # by receipt; a settlement stays here until a node has answered it
        self._wake = asyncio.Event()
        self._can_withdraw = True

    def settle(self, receipt: str, verb: str, **fields: str) -> None:
        if receipt in self.held:
            if verb != "extend":
                self.held.remove(receipt)
            self.unsent[receipt] = {"receipt": receipt, "verb": verb, **fields}
            self._wake.set()

    async def extend_forever(self, ack_timeout: float) -> None:
        while True:
            await asyncio.sleep(ack_timeout / 3)
            for receipt in self.held:
                self.settle(receipt, "extend", ackTimeout=format_duration(ack_timeout))

    async def send_forever(self, ack_timeout: float, changed: asyncio.Event) -> None:
        retries = Retries(self._queue)
        while True:
            await self._wake.wait()
            self._wake.clear()
            while self.unsent:
                try:
                    batch = list(islice(self.unsent.values(), SETTLE_MAX))
                    await self._send(batch, settle_timeout(ack_timeout, retries.failures))
                    retries.failures = 0
                except Failure as failure:
                    await retries.pause(failure)
                changed.set()

    async def _send(self, batch: list[Json], timeout: float) -> None:
        withdraws = [settlement for settlement in batch if settlement["verb"] == "withdraw"]
        if not self._can_withdraw:
            for settlement in withdraws:
                settlement["verb"] = "release"
        path, node = queue_path(self._queue) + "/messages/settle", self._cluster.pick()
        request = Request("POST", path, body=json.dumps({"settlements": batch}).encode())
        try:
            results = (await self._cluster.send(node, request, timeout))["results"]
        except Failure as failure:
            if not (withdraws and self._can_withdraw and failure.code in ("E5009", "E1020")):
                raise
            log.warning("queue %r: the cluster cannot withdraw messages, so each of them loses an attempt", self._queue)
            self._can_withdraw = False
            return
        again = None
        for settlement, result in zip(batch, results, strict=True):
            receipt = settlement["receipt"]
            if result["outcome"] == "indeterminate" or result["code"][:2] in ("E2", "E4"):
                again = Failure(result["detail"], result["code"])
                continue
            if self.unsent[receipt] is settlement:
                del self.unsent[receipt]
            if result["outcome"] != "ok":
                self.held.discard(receipt)
                verb, offset, detail = settlement["verb"], result["offset"], result["detail"]
                log.warning("queue %r: the %s of offset %d had no effect: %s", self._queue, verb, offset, detail)
        if again:
            node.avoid()
            raise again


class Worker:
    def __init__(
        self,
        cluster: Cluster,
        queue: str,
        handler: Callable[[Job], Awaitable[object]],
        stop: Callable[[], bool],
        concurrency: int,
        batch: int,
        ack_timeout: Duration | None,
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency must be at least 1, not {concurrency}")
        if not 1 <= batch <= RECEIVE_MAX:
            raise ValueError(f"batch must be from 1 to {RECEIVE_MAX}, not {batch}")
        self._cluster = cluster
        self._queue = queue
        self._path = queue_path(queue) + "/messages/receive"
        self._handler = handler
        self._stop = stop
        self._leases = Leases(cluster, queue)
        self._concurrency = concurrency
        self._batch = batch
        self._ack_timeout = 0.0 if ack_timeout is None else seconds("ack_timeout", ack_timeout)
        self._has_backoff = False
        self._waiting: deque[tuple[str, Job]] = deque()  # received, and not begun
        self._running: set[asyncio.Task[None]] = set()
        self._changed = asyncio.Event()  # a handler or a settlement has ended
        self._ending = False  # stays set, also if the program clears its stop event

    async def run(self) -> None:
        """Works until stop returns True. A cancellation also cancels the handlers, and is otherwise a stop."""
        work = asyncio.create_task(self._work())
        try:
            await asyncio.shield(work)
        except asyncio.CancelledError:
            self._ending = True
            for task in self._running:
                task.cancel()
            await work
            raise

    def _stopping(self) -> bool:
        return self._ending or self._stop()

    async def _work(self) -> None:
        if not await self._read_policy():
            return
        receiver = asyncio.create_task(self._receive())
        sender = asyncio.create_task(self._leases.send_forever(self._ack_timeout, self._changed))
        extender = asyncio.create_task(self._leases.extend_forever(self._ack_timeout))
        try:
            while not (self._stopping() or receiver.done() or sender.done()):
                await asyncio.wait([receiver, sender], timeout=STOP_POLL, return_when=asyncio.FIRST_COMPLETED)
            self._ending = True
            self._changed.set()
            self._dispatch()
            await asyncio.wait([receiver, *self._running])
            await self._flush(sender)
            receiver.result()
        finally:
            for task in (receiver, sender, extender):
                task.cancel()
            await asyncio.gather(receiver, sender, extender, return_exceptions=True)

    async def _read_policy(self) -> bool:
        """Returns False if the worker is stopped before a node has answered."""
        retries = Retries(self._queue)
        while not self._stopping():
            try:
                await self._cluster.supports_keys()  # this learns the members
                policy = (await self._cluster.describe(self._queue)).get("spec", {}).get("delivery", {})
            except Failure as failure:
                if failure.code == "E5004":
                    raise Refused(f"there is no queue {self._queue!r}", code="E1001") from None
                await retries.pause(failure)
                continue
            self._ack_timeout = self._ack_timeout or parse_duration(policy.get("ackTimeout", "")) or DEFAULT_ACK_TIMEOUT
            self._has_backoff = "backoff" in policy
            return True
        return False

    async def _receive(self) -> None:
        retries = Retries(self._queue)
        query = {"wait": format_duration(RECEIVE_WAIT), "ackTimeout": format_duration(self._ack_timeout)}
        while not self._stopping():
            free = self._concurrency - len(self._running)
            if free == 0 or len(self._leases.unsent) > SETTLE_MAX:
                self._changed.clear()
                await self._changed.wait()
                continue
            query["max"] = str(min(max(free, self._batch), RECEIVE_MAX))
            request = Request("POST", self._path, query, wait=RECEIVE_WAIT)
            try:
                answer = await self._cluster.send(self._cluster.pick(), request, None)
            except Failure as failure:
                await retries.pause(failure)
                continue
            retries.failures = 0
            for message in answer["messages"]:
                self._leases.held.add(message["receipt"])
                self._waiting.append((message["receipt"], _decode_job(message)))
            self._dispatch()

    def _dispatch(self) -> None:
        """Starts a handler for each waiting message while there is room. A stopping worker withdraws them instead."""
        while self._waiting and self._stopping():
            self._leases.settle(self._waiting.popleft()[0], "withdraw")
        while self._waiting and len(self._running) < self._concurrency:
            receipt, job = self._waiting.popleft()
            if receipt in self._leases.held:
                task = asyncio.create_task(self._handle(receipt, job))
                task.add_done_callback(functools.partial(self._finish, receipt))
                self._running.add(task)

    def _finish(self, receipt: str, task: asyncio.Task[None]) -> None:
        self._leases.settle(receipt, "withdraw")  # it is still held only if the task was cancelled before it began
        self._running.remove(task)
        self._changed.set()
        self._dispatch()

    async def _handle(self, receipt: str, job: Job) -> None:
        try:
            await self._handler(job)
        except Reject:
            self._leases.settle(receipt, "reject")
        except RetryAfter as retry:
            self._leases.settle(receipt, "release", delay=format_duration(max(retry.delay, 0.001)))
        except BaseException as error:
            # Without a pause, a message that always fails would keep the worker and the cluster busy.
            pause = {"delay": format_duration(min(0.025 * 2.0 ** min(job.attempt, 10), 2))}
            self._leases.settle(receipt, "release", **({} if self._has_backoff else pause))
            if not isinstance(error, Exception):
                raise
            log.exception("queue %r: attempt %d of offset %d failed", self._queue, job.attempt, job.offset)
        else:
            self._leases.settle(receipt, "accept")

    async def _flush(self, sender: asyncio.Task[None]) -> None:
        deadline = time.monotonic() + FLUSH_TIMEOUT
        while self._leases.unsent and not sender.done() and time.monotonic() < deadline:
            await asyncio.wait([sender], timeout=STOP_POLL)
        if sender.done():
            sender.result()
        if count := len(self._leases.unsent):
            raise Indeterminate(f"no node has confirmed the last {count} settlements, so their messages may return")


def _decode_job(message: Json) -> Job:
    body = message["body"].encode() if "body" in message else base64.b64decode(message["bodyBase64"])
    headers = message["headers"]
    for name, value in message.get("headersBase64", {}).items():
        headers[name] = base64.b64decode(value).decode(errors="surrogateescape")
    routing = message.get("priority", 0), message.get("exchange", ""), headers.get("weida-routing-key", "")
    return Job(body, headers, message["offset"], message["attempt"], *routing)
