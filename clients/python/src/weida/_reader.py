"""The reader of a queue's history. Each request names a cursor, so any node can answer it."""

import json
import math
import re
import time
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
from ._node import Failure, Json
from ._signals import StopEvent
from ._values import Duration, Record, Start, decode_message, format_duration, seconds

PAGE_MAX = 1000
# A reader that follows notices a stop, or a silent node, only after this long.
READ_WAIT = 2.0
# A store asks for the queue's data losses this often, so that an old one does not excuse a later change of position.
LOSS_CHECK_INTERVAL = 60.0
# How the releases without history refuse its paths. Not all of them send a cause.
UNKNOWN_PATH = re.compile("a name is one segment|there is no /v1/queues/", re.IGNORECASE)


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

    async def open(self) -> Self:
        """Turns the start into a cursor, so that no retry can move it."""
        if self._options.name:
            await self._load_position(await self._last_loss())
        start = self.cursor if self._options.reset or self._stored == "none" else self._stored
        page = await self._send(Request("GET", self._history_path, {"from": start, "count": "0"}))
        self.cursor, self._end, self.truncated = page["cursor"], page["end"], page["truncated"]
        if self.truncated:
            log.warning("queue %r: some messages since the reader's start are cut", self._queue)
        if self._options.name and self.cursor != self._stored:
            await self.store(None)
        return self

    async def next(self) -> Record | None:
        while self._must_fetch():
            async with self._fetching:
                if self._must_fetch():
                    await self._fetch()
        if not self._fetched or self._stopped():
            return None
        item = self._fetched.popleft()
        self.cursor = item.cursor
        if isinstance(item, Gap):
            if item.reason == "replaced":
                self._loss = None
            raise item
        return item

    def _must_fetch(self) -> bool:
        return not self._fetched and self._more and not self._stopped()

    def _stopped(self) -> bool:
        return self._options.stop is not None and self._options.stop.is_set()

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
        cursor = self.cursor if cursor is None else cursor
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
        body = json.dumps({"cursor": cursor, "expected": self._stored}).encode()
        earlier, self._unconfirmed = self._unconfirmed, cursor
        try:
            await self._send(Request("PUT", self._name_path, body=body))
        except Refused:
            self._unconfirmed = earlier
            raise
        self._stored, self._unconfirmed = cursor, None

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
                if failure.code == "E5009" and UNKNOWN_PATH.search(failure.detail):
                    detail = f"the node {node.url} is too old to read a history; upgrade the cluster's nodes"
                    raise Refused(detail, code=failure.code) from None
                uncertain |= failure.uncertain and request.method == "PUT"
                if failure.temporary and time.monotonic() >= deadline:
                    raise (Indeterminate if uncertain else Refused)(failure.detail, code=failure.code) from None
                await retries.pause(failure)
        return {}


class _Position:
    def __init__(self, reading: Reading) -> None:
        self._reading = reading

    @property
    def cursor(self) -> str:
        """The place after the last record or gap."""
        return self._reading.cursor

    @property
    def truncated(self) -> bool:
        """The start is a time, and some messages since then are cut."""
        return self._reading.truncated


class Reader(_Position):
    """An iterator of records, which threads may share. It stays usable after an exception, and needs no closing."""

    def __init__(self, reading: Reading, runtime: BlockingRuntime) -> None:
        super().__init__(reading)
        self._runtime = runtime

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        if record := self._runtime.run(self._reading.next()):
            return record
        raise StopIteration

    def store(self, cursor: str | None = None) -> None:
        """Stores a cursor, by default the present one. It raises Refused if somebody else has moved the position."""
        self._runtime.run(self._reading.store(cursor))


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
