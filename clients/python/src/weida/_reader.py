"""The reader of a queue's history. Each request names a cursor, so any node can answer it."""

import atexit
import contextlib
import json
import math
import os
import time
import weakref
from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Self
from urllib.parse import quote

from ._blocking_runtime import BlockingRuntime
from ._cluster import Cluster, queue_path
from ._errors import Gap, Indeterminate, Refused
from ._http import Request
from ._leases import Retries, log
from ._name_lease import POLL, NameLease
from ._node import Failure, Json
from ._signals import StopEvent
from ._values import Duration, Record, Start, decode_message, format_duration, seconds

PAGE_MAX = 1000
# A reader that follows notices a stop, or a silent node, only after this long.
READ_WAIT = 2.0
# A store asks for the queue's data losses this often, so that an old one does not excuse a later change of position.
LOSS_CHECK_INTERVAL = 60.0


@dataclass(frozen=True)
class ReadOptions:
    start: Start
    follow: bool
    name: str | None
    reset: bool
    stop: StopEvent | None
    timeout: Duration


class Reading:
    """What Reader and AsyncReader share."""

    def __init__(self, cluster: Cluster, queue: str, options: ReadOptions) -> None:
        if options.name is not None and not options.name.strip("."):
            raise ValueError(f"{options.name!r} is not the name of a reader")
        if options.reset and not options.name:
            raise ValueError("reset needs a name")
        self.client: object = None  # keeps a Client alive, which closes its connections when it is collected
        self._cluster = cluster
        self._queue = queue
        self._options = options
        self._timeout = seconds("timeout", options.timeout)
        self._history_path = queue_path(queue) + "/history"
        self._name_path = queue_path(queue) + "/readers/" + quote(options.name or "", safe="")
        self.cursor = _format_start(options.start)
        self.truncated = False
        self._end = 0  # of the history at the start
        self._more = True
        self._fetched: deque[Record | Gap] = deque()
        self._stored = "none"
        self._unconfirmed: str | None = None  # a cursor that may have replaced _stored
        self._storing = cluster.runtime.semaphore(1)
        self._stores_begun = 0
        self._last_store = 0  # the number of the last one that has succeeded
        self._fetching = cluster.runtime.semaphore(1)
        self._loss: int | None = None  # the term of the last data loss that _stored has outlasted; None if in doubt
        self._loss_checked = time.monotonic()
        self.lease = NameLease(cluster, self._name_path)  # only a reader with a name takes it
        self._resets = options.reset  # the start has yet to replace the stored position
        self._waits = False  # another reader has the name
        self._closed = False

    async def open(self) -> Self:
        """Turns the start into a cursor, so that no retry can move it."""
        if self._options.name:
            await self._load_position(await self._last_loss())
        start = self.cursor if self._options.reset or self._stored == "none" else self._stored
        page = await self._send(Request("GET", self._history_path, {"from": start, "count": "0"}))
        self.cursor, self._end, self.truncated = page["cursor"], page["end"], page["truncated"]
        if self.truncated:
            missed = page.get("missed")
            among = f", among the offsets {missed['from']} to {missed['end'] - 1}" if missed else ""
            log.warning("queue %r: some messages since the reader's start are cut%s", self._queue, among)
        if self._options.name:
            self.lease.start = self.cursor
            if self._resets:
                for holder in self.lease.left_holders():
                    await holder.release()
            with self.lease.in_use():
                await self._take_name(0)
            if self._resets:
                log.warning("queue %r: the position is not reset until the reader's loop gets the name", self._queue)
        return self

    async def close(self) -> None:
        self._closed = True
        await self.lease.release()

    async def next(self) -> Record | None:
        with self.lease.in_use():
            while self._needs_name() or self._must_fetch():
                async with self._fetching:
                    await self._prepare()
        if self._has_ended():
            await self._leave_name()
            return None
        item = self._fetched.popleft()
        self.cursor = item.cursor
        if isinstance(item, Gap):
            if item.reason == "replaced":
                self._loss = None
            raise item
        return item

    async def _prepare(self) -> None:
        if self._needs_name():
            await self._take_name(READ_WAIT if self._options.follow else 0)
            if self._waits:
                await self._cluster.runtime.sleep(POLL)
        elif self._must_fetch():
            await self._fetch()

    async def _take_name(self, wait: float) -> None:
        """Asks for the name once, and goes on at the stored position if somebody else has moved that."""
        known = self._stored
        answer = await self.lease.take(self._send, wait)
        if not answer.get("held"):
            if answer and not self._waits:
                log.warning("queue %r: another reader has the name %r; waiting", self._queue, self._options.name)
            self._waits = True
            return
        stored = answer.get("cursor", known)
        if stored not in (known, self._stored, self._unconfirmed):
            self._adopt(stored, renewed=answer["renewed"])
        self._waits = False
        if (self._resets or self._stored == "none") and self.cursor != self._stored:
            await self.store(None)
        self._resets = False

    def _adopt(self, stored: str, *, renewed: bool) -> None:
        """After a data loss or in a new queue, the reader keeps its own cursor, which then shows what was replaced."""
        continues = self._stored != "none" and not self._waits
        # A lease gives its old position to a new queue, and the reader may have passed the gap by then.
        old = self._stored
        carried_over = continues and _uid_of(stored) != _uid_of(old) and _offset_of(stored) == _offset_of(old)
        new_queue = carried_over or _uid_of(stored) != _uid_of(self.cursor)
        keeps_cursor = continues and (new_queue or (renewed and _offset_of(stored) < _offset_of(self._stored)))
        if not (keeps_cursor or self._resets):
            self.cursor = stored
        self._stored, self._unconfirmed, self.lease.start = stored, None, stored
        self._fetched.clear()
        self._more = True

    async def _leave_name(self) -> None:
        """A reader that has ended keeps its name until its last position is stored."""
        if self.cursor == self._stored:
            await self.lease.release()

    def _needs_name(self) -> bool:
        return bool(self._options.name) and (self._resets or not self.lease.is_valid()) and not self._has_ended()

    def _has_ended(self) -> bool:
        return self._stopped() or not (self._fetched or self._more)

    def _must_fetch(self) -> bool:
        return not self._fetched and self._more and not self._stopped()

    def _stopped(self) -> bool:
        return self._closed or (self._options.stop is not None and self._options.stop.is_set())

    async def _fetch(self) -> None:
        follow = self._options.follow
        query = {"from": self.cursor, "count": str(PAGE_MAX)}
        query |= {"wait": format_duration(READ_WAIT)} if follow else {"end": str(self._end)}
        page = await self._send(Request("GET", self._history_path, query, wait=READ_WAIT if follow else 0))
        self._fetched.extend([_decode_record(m) for m in page.get("messages", []) if "bodyError" not in m])
        if "gap" in page:
            self._fetched.append(_decode_gap(page["gap"]))
        self._more = follow or page.get("more", True)

    async def store(self, cursor: str | None) -> None:
        if not self._options.name:
            raise ValueError("a reader without a name cannot store its position")
        with self.lease.in_use():
            await self._store_in_turn(self.cursor if cursor is None else cursor)
        if self._has_ended():
            await self._leave_name()

    async def _store_in_turn(self, cursor: str) -> None:
        self._stores_begun += 1
        number = self._stores_begun
        async with self._storing:
            if number < self._last_store:  # threads get their turns in any order
                return
            if self._unconfirmed and self._unconfirmed != cursor:
                await self._advance(self._unconfirmed)
            await self._advance(cursor)
            self._last_store = number

    async def _advance(self, cursor: str) -> None:
        """Replaces the reader's own position, or whatever a data loss has left of it."""
        due = self._loss is None or time.monotonic() - self._loss_checked > LOSS_CHECK_INTERVAL
        loss = await self._last_loss() if due else None
        if self._stored != "none" and _uid_of(cursor) != _uid_of(self._stored):  # the queue was made anew
            await self.lease.take(self._send, 0)  # otherwise a renewal could create the name after it is loaded
            await self._load_position(await self._last_loss())
        try:
            await self._put(cursor)
        except Refused as error:
            if error.code != "E3009":
                raise
            loss = await self._last_loss()
            if loss == self._loss:
                raise
            await self._load_position(loss)
            await self._put(cursor)
        if loss is not None:
            self._loss, self._loss_checked = loss, time.monotonic()

    async def _last_loss(self) -> int:
        """Returns the term of the queue's last data-loss event, or 0."""
        losses = (await self._find(queue_path(self._queue))).get("live", {}).get("dataLoss")
        return int(losses["events"][-1]["term"]) if losses else 0

    async def _load_position(self, loss: int) -> None:
        self._stored, self._loss = (await self._find(self._name_path)).get("cursor", "none"), loss

    async def _find(self, path: str) -> Json:
        """Returns a resource, which is empty if it does not exist."""
        try:
            return await self._send(Request("GET", path))
        except Refused as error:
            if error.code != "E5004":
                raise
            return {}

    async def _put(self, cursor: str) -> None:
        body = json.dumps({"cursor": cursor, "expected": self._stored, **self.lease.store_fields()}).encode()
        earlier, self._unconfirmed = self._unconfirmed, cursor
        try:
            await self._send(Request("PUT", self._name_path, body=body))
        except Refused:
            self._unconfirmed = earlier
            self.lease.doubt()
            raise
        self._stored, self._unconfirmed, self.lease.start = cursor, None, cursor

    async def _send(self, request: Request) -> Json:
        """Repeats a request until the timeout. One that waits is repeated until the stop, and then has no answer."""
        deadline = math.inf if request.wait else time.monotonic() + self._timeout
        retries, uncertain = Retries(self._cluster.runtime, self._queue), False
        while not (request.wait and self._stopped()):
            node = self._cluster.pick()
            try:
                answer = await self._cluster.send(node, request, None)
                if answer.get("live", {}) is None:
                    node.avoid()
                    raise Failure(f"{node.url} does not reach the leader of the queue")
                return answer
            except Failure as failure:
                uncertain |= failure.uncertain and request.method == "PUT"
                if failure.temporary and time.monotonic() >= deadline:
                    raise (Indeterminate if uncertain else Refused)(failure.detail, code=failure.code) from None
                await retries.pause(failure)
        return {}


class _Position:
    def __init__(self, reading: Reading) -> None:
        self._reading = reading
        weakref.finalize(self, reading.lease.release_after, 0).atexit = False

    @property
    def cursor(self) -> str:
        """The place after the last record or gap."""
        return self._reading.cursor

    @property
    def truncated(self) -> bool:
        """The start is a time, and some messages since then are cut."""
        return self._reading.truncated


class Reader(_Position):
    """An iterator of records, which threads may share. It stays usable after an exception."""

    def __init__(self, reading: Reading, runtime: BlockingRuntime) -> None:
        super().__init__(reading)
        self._runtime = runtime
        _blocking_leases[reading.lease] = (runtime, os.getpid())

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        if record := self._runtime.run(self._reading.next()):
            return record
        raise StopIteration

    def store(self, cursor: str | None = None) -> None:
        """Stores a cursor, by default the present one. It raises Refused if somebody else has moved the position."""
        self._runtime.run(self._reading.store(cursor))

    def close(self) -> None:
        """Ends the reader, and gives up its name at once. It stores nothing."""
        self._runtime.run(self._reading.close())


# The leases of each Reader, with its runtime and the id of its process.
_blocking_leases: weakref.WeakKeyDictionary[NameLease, tuple[BlockingRuntime, int]] = weakref.WeakKeyDictionary()


@atexit.register
def _release_names() -> None:
    for lease, (runtime, pid) in list(_blocking_leases.items()):
        if pid == os.getpid():
            with contextlib.suppress(RuntimeError):  # the client is closed
                runtime.run(lease.release())


class AsyncReader(_Position):
    """Is like Reader, for the tasks of one event loop."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        if record := await self._reading.next():
            return record
        raise StopAsyncIteration

    async def store(self, cursor: str | None = None) -> None:
        """Is like Reader.store."""
        await self._reading.store(cursor)

    async def aclose(self) -> None:
        """Is like Reader.close."""
        await self._reading.close()


def _uid_of(cursor: str) -> str:
    return cursor.partition("-")[0]


def _offset_of(cursor: str) -> int:
    return int(cursor.split("-")[1])


def _format_start(start: Start) -> str:
    if isinstance(start, timedelta):
        return format_duration(seconds("start", start, max_days=36500))
    if isinstance(start, datetime):
        if start.utcoffset() is None:
            raise ValueError("start needs a time zone")
        return start.astimezone(UTC).isoformat()
    if not isinstance(start, str | int):
        raise TypeError(f"start is a str, an offset, a datetime or a timedelta, not {type(start).__name__}")
    return str(start)


def _decode_record(message: Json) -> Record:
    return Record(time=datetime.fromisoformat(message["time"]), cursor=message["cursor"], **decode_message(message))


def _decode_gap(fields: Json) -> Gap:
    gap = Gap(f"the offsets {fields['from']} to {fields['end'] - 1} were {fields['reason']}", code="E3008")
    gap.reason, gap.offsets, gap.cursor = fields["reason"], range(fields["from"], fields["end"]), fields["cursor"]
    return gap
