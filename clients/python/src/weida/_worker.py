"""The worker loop: it receives messages, starts handlers, and decides which leases to keep."""

import math
import time
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Protocol

from ._cluster import Cluster, queue_path
from ._errors import Refused, Reject, RetryAfter
from ._http import Request
from ._leases import SETTLE_MAX, Leases, Retries, log
from ._node import Failure
from ._values import Duration, Job, decode_message, format_duration, parse_duration, seconds

RECEIVE_MAX = 256
DEFAULT_ACK_TIMEOUT = 30.0
# A stopping worker waits for its receive. If it left, an answer on its way would cost the messages an attempt.
RECEIVE_WAIT = 2.0
STOP_POLL = 0.05
# If a worker has not looked at its leases for this long, something has blocked the event loop.
BLOCKED = 0.1
# A node keeps 256 bytes of an error, and marks a longer one as shortened.
ERROR_MAX = 300


class Options:
    """The checked arguments of work."""

    def __init__(
        self, concurrency: int, batch: int, ack_timeout: Duration | None, extend_limit: Duration | None
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency must be at least 1, not {concurrency}")
        if not 1 <= batch <= RECEIVE_MAX:
            raise ValueError(f"batch must be from 1 to {RECEIVE_MAX}, not {batch}")
        self.concurrency = concurrency
        self.batch = batch
        self.ack_timeout = 0.0 if ack_timeout is None else seconds("ack_timeout", ack_timeout)
        limit = extend_limit.total_seconds() if isinstance(extend_limit, timedelta) else extend_limit
        if isinstance(limit, int | float) and limit < 0:
            self.extend_limit = 0.0
        else:
            self.extend_limit = seconds("extend_limit", 0 if limit is None else limit) or math.inf


class Handlers(Protocol):
    def start(self, receipt: str, job: Job) -> None:
        """Begins a job without waiting for it. Worker.finish takes its result."""

    def interrupt(self, receipt: str) -> None:
        """Asks a job to end."""


@dataclass
class _Running:
    offset: int
    extend_until: float
    lease_end: float
    begun: bool = False  # its handler has been called


class Worker:
    def __init__(self, cluster: Cluster, queue: str, options: Options, stop: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._queue = queue
        self._path = queue_path(queue) + "/messages/receive"
        self._options = options
        self._stop = stop
        self._changed = cluster.runtime.condition()
        self._leases = Leases(cluster, queue, self._changed, self._withdraw_unbegun)
        self._handlers: Handlers | None = None  # set by run
        self._ack_timeout = options.ack_timeout
        self._has_backoff = False
        # The messages that are received and not begun. They are all from one receive.
        self._waiting: deque[tuple[str, Job]] = deque()
        self._received_at = 0.0
        self._extended_at = 0.0
        self._polled_at = math.inf
        self._was_blocked = False
        self._paused_until = 0.0
        # A handler has begun since the last pause. Other code that keeps blocking the loop must not stop all jobs.
        self._may_pause = False
        self._running: dict[str, _Running] = {}  # by receipt
        self._ending = False  # stays set, also if the program clears its stop event

    async def run(self, handlers: Handlers) -> None:
        """Works until it is stopped, or until an error that no retry cures."""
        self._handlers = handlers
        if not await self._read_policy():
            return
        runtime = self._cluster.runtime
        receiver, sender = runtime.spawn(self._receive()), runtime.spawn(self._leases.run(self._ack_timeout))
        try:
            while not receiver.done() or self._running:
                if not self._ending and (self._stop() or receiver.done() or sender.done()):
                    self.stop()
                self._keep_leases(handlers)
                await runtime.sleep(min(STOP_POLL, self._ack_timeout / 6))
        except BaseException:
            sender.cancel()
            receiver.cancel()
            raise
        finally:
            self.stop()
            self._leases.finish()
        await sender.result()
        await receiver.result()

    def stop(self) -> None:
        self._ending = True
        self._dispatch()

    def stopping(self) -> bool:
        return self._ending or self._stop()

    async def await_turn(self, receipt: str) -> bool:
        """Waits until a handler may begin on the worker's event loop. Returns False if its job must not begin.

        Nothing is sent while a handler blocks the loop, so after such a handler the worker first extends its leases
        and stores its settlements.
        """
        while True:
            now = time.monotonic()
            if self._may_pause and (self._was_blocked or now > self._polled_at + BLOCKED):
                self._may_pause = False
                self._was_blocked = False
                self._polled_at = now
                self._paused_until = now + self._ack_timeout / 3
                self._extend(now)
            if self._pause_is_over():
                self._paused_until = 0.0
                self._may_pause = True
                return self.begin(receipt)
            await self._changed.until(self._pause_is_over)
            if self.stopping() or receipt not in self._leases.held:
                return False

    def begin(self, receipt: str) -> bool:
        """Notes that the handler of a started job is called now. Returns False if the job must not begin."""
        self._running[receipt].begun = receipt in self._leases.held
        return self._running[receipt].begun

    def _pause_is_over(self) -> bool:
        return not self._leases.unsent or time.monotonic() > self._paused_until

    def finish(self, receipt: str, job: Job, error: BaseException | None) -> None:
        """Settles a job whose handler has returned, or has raised error."""
        failure = {"error": _describe(error)} if error is not None else {}
        if error is None:
            self._leases.settle(receipt, "accept")
        elif isinstance(error, Reject):
            self._leases.settle(receipt, "reject", **failure)
        elif isinstance(error, RetryAfter):
            self._leases.settle(receipt, "release", delay=format_duration(max(error.delay, 0.001)), **failure)
        else:
            # Without a pause, a message that always fails would keep the worker and the cluster busy.
            pause = {"delay": format_duration(min(0.025 * 2.0 ** min(job.attempt, 10), 2))}
            self._leases.settle(receipt, "release", **({} if self._has_backoff else pause), **failure)
        del self._running[receipt]
        self._dispatch()

    def withdraw(self, receipt: str) -> None:
        """Returns a started job whose handler was never called. It does nothing after finish."""
        if self._running.pop(receipt, None):
            self._leases.settle(receipt, "withdraw")
            self._dispatch()

    def report(self, job: Job, error: BaseException) -> None:
        """Logs what a handler has raised, unless it is a verdict."""
        if not isinstance(error, Reject | RetryAfter):
            log.error("queue %r: attempt %d of offset %d failed", self._queue, job.attempt, job.offset, exc_info=error)

    async def _read_policy(self) -> bool:
        """Returns False if the worker is stopped before a node has answered."""
        retries = Retries(self._cluster.runtime, self._queue)
        while not self.stopping():
            try:
                await self._cluster.learn_members()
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

    def _free(self) -> int:
        return self._options.concurrency - len(self._running)

    async def _receive(self) -> None:
        retries = Retries(self._cluster.runtime, self._queue)
        query = {"wait": format_duration(RECEIVE_WAIT), "ackTimeout": format_duration(self._ack_timeout)}
        while True:
            await self._changed.until(lambda: self._ending or (self._free() and len(self._leases.unsent) <= SETTLE_MAX))
            if self.stopping():
                return
            query["max"] = str(min(max(self._free(), self._options.batch), RECEIVE_MAX))
            request = Request("POST", self._path, query, wait=RECEIVE_WAIT)
            try:
                answer = await self._cluster.send(self._cluster.pick(), request, None)
            except Failure as failure:
                await retries.pause(failure)
                continue
            retries.failures = 0
            self._received_at = time.monotonic()
            for message in answer["messages"]:
                self._leases.held.add(message["receipt"])
                redelivered = message.get("redelivered", message["attempt"] > 1)
                job = Job(attempt=message["attempt"], redelivered=redelivered, **decode_message(message))
                self._waiting.append((message["receipt"], job))
            self._dispatch()

    def _dispatch(self) -> None:
        """Starts a handler for each waiting message while there is room. A stopping worker withdraws them instead."""
        if self.stopping():
            self._withdraw_waiting()
        while self._handlers and self._waiting and self._free():
            receipt, job = self._waiting.popleft()
            if receipt in self._leases.held:
                lease_end = max(self._received_at, self._extended_at) + self._ack_timeout
                self._running[receipt] = _Running(job.offset, time.monotonic() + self._options.extend_limit, lease_end)
                self._handlers.start(receipt, job)
        self._changed.notify()

    def _withdraw_waiting(self) -> None:
        while self._waiting:
            self._leases.settle(self._waiting.popleft()[0], "withdraw")

    def _withdraw_unbegun(self) -> None:
        """Returns the jobs that have not begun. One lease has ended, so an operator may have ended all of them."""
        for receipt, running in self._running.items():
            if not running.begun:
                self._leases.settle(receipt, "withdraw")
        self._withdraw_waiting()

    def _keep_leases(self, handlers: Handlers) -> None:
        now = time.monotonic()
        self._was_blocked |= now > self._polled_at + BLOCKED
        self._polled_at = now
        if self._paused_until:
            self._changed.notify()
        if self._waiting and now > self._received_at + self._ack_timeout:
            count = len(self._waiting)
            self._withdraw_waiting()
            text = "queue %r: %d messages return to the queue, because no handler became free for them in %g s"
            log.warning(text, self._queue, count, self._ack_timeout)
        if now > self._extended_at + self._ack_timeout / 3:
            self._extend(now)
        if self._options.extend_limit < math.inf:
            self._interrupt_overdue(handlers, now)

    def _extend(self, now: float) -> None:
        self._extended_at = now
        receipts = [receipt for receipt, _ in self._waiting]
        for receipt, running in self._running.items():
            if now < running.extend_until:
                running.lease_end = now + self._ack_timeout
                receipts.append(receipt)
        for receipt in receipts:
            self._leases.settle(receipt, "extend", ackTimeout=format_duration(self._ack_timeout))

    def _interrupt_overdue(self, handlers: Handlers, now: float) -> None:
        for receipt, running in list(self._running.items()):
            if now > max(running.extend_until, running.lease_end):
                running.lease_end = math.inf  # it is interrupted once
                handlers.interrupt(receipt)
                text = "queue %r: the lease of offset %d has ended, because its handler has passed extend_limit"
                log.warning(text, self._queue, running.offset)


def _describe(error: BaseException) -> str:
    """Returns the type and the text of an exception, and of the one that a verdict was raised from."""
    text = "".join(traceback.format_exception_only(error)).strip()
    if isinstance(error, Reject | RetryAfter) and (cause := error.__cause__ or error.__context__):
        text += ": " + "".join(traceback.format_exception_only(cause)).strip()
    return text[:ERROR_MAX].encode(errors="replace").decode()
