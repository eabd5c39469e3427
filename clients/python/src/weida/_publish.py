"""The encoding of messages, and the retries of a publish."""

import base64
import json
import math
import re
import time
import uuid
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile

from ._cluster import Cluster, exchange_path, queue_path, retry_pause
from ._errors import BatchError, BelowRequest, Error, Indeterminate, PartlyStored, Refused
from ._http import CONNECT_TIMEOUT, Request
from ._node import Failure, Json
from ._results import Copies, decode_evidence, is_temporary, name_queues
from ._values import Body, Duration, Message, Published, format_duration, seconds

BATCH_MESSAGES = 1000
BATCH_BYTES = 4 << 20  # with Base64, a batch stays below a node's limit of 8 MiB
# A larger body is sent as the body of a request of its own. A smaller one goes in a batch, which takes any header.
INLINE_BYTES = 1 << 20
# A node limits the header of a request, so a message with more bytes of headers goes in a batch too.
REQUEST_HEADER_BYTES = 8 << 10
MESSAGE_DAYS_MAX = 3650  # of a delay and a time to live
PRIORITY_MAX = 255
ROUTING_KEY_MAX = 255
GROUP_MAX = 255
_PLAIN_HEADER = re.compile(rb"[\w.-]+:([!-~\x80-\xff]([ -~\x80-\xff]*[!-~\x80-\xff])?)?")


@dataclass(frozen=True)
class Exchange:
    """The destination of a publish that is not a queue."""

    name: str
    allow_unroutable: bool


class Outgoing:
    """A message, and what its attempts have shown so far."""

    def __init__(self, message: Message) -> None:
        self.key = message.key
        if self.key is not None and not (isinstance(self.key, str) and re.fullmatch(r"[!-~]{1,255}", self.key)):
            raise ValueError("a key is a str of 1 to 255 characters of visible ASCII")
        self.headers = {name.lower(): _header_value(name, value) for name, value in (message.headers or {}).items()}
        if isinstance(message.body, str):
            self.body = message.body.encode()
        elif isinstance(message.body, bytes | bytearray | memoryview):
            self.body = bytes(message.body)
        elif isinstance(message.body, Mapping | Sequence):
            self.body = json.dumps(message.body, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
            self.headers.setdefault("content-type", b"application/json")
        else:
            raise TypeError(f"a body is bytes, a str, a dict or a list, not {type(message.body).__name__}")
        times = {"delay": message.delay, "ttl": message.ttl}
        self.times = {
            name: format_duration(seconds(name, value, MESSAGE_DAYS_MAX))
            for name, value in times.items()
            if value is not None
        }
        self.priority, self.routing_key = message.priority, message.routing_key
        self.group = "" if message.group is None else message.group
        if not (isinstance(self.priority, int) and 0 <= self.priority <= PRIORITY_MAX):
            raise ValueError(f"a priority is an int from 0 to {PRIORITY_MAX}, not {self.priority!r}")
        if not isinstance(self.routing_key, str) or len(self.routing_key.encode()) > ROUTING_KEY_MAX:
            raise ValueError(f"a routing key is a str of at most {ROUTING_KEY_MAX} bytes in UTF-8")
        if not isinstance(self.group, str) or len(self.group.encode()) > GROUP_MAX:
            raise ValueError(f"a group is a str of at most {GROUP_MAX} bytes in UTF-8")
        header_bytes = sum(len(name) + len(value) + 8 for name, value in self.headers.items())
        self.size = len(self.body) + header_bytes + 512 + len(json.dumps(self.routing_key + self.group))
        self.large = (
            len(self.body) > INLINE_BYTES
            and header_bytes <= REQUEST_HEADER_BYTES
            and all(_PLAIN_HEADER.fullmatch(name.encode() + b":" + value) for name, value in self.headers.items())
        )
        self.uncertain_since = math.inf  # the start of the first attempt that may have stored the message
        self.copies = Copies()
        self.result: Published | Error | None = None

    def options(self) -> Json:
        """Returns the fields of a batch that are also parameters. Defaults are left out."""
        routing = {"priority": int(self.priority), "group": self.group, "routingKey": self.routing_key}
        return self.times | {name: value for name, value in routing.items() if value}

    def in_batch(self) -> Json:
        headers = {name: base64.b64encode(value).decode() for name, value in self.headers.items()}
        item = {"bodyBase64": base64.b64encode(self.body).decode(), "headersBase64": headers, **self.options()}
        return item | ({"idempotencyKey": self.key} if self.key else {})

    def record(self, result: Json, began: float) -> Failure | None:
        """Takes the result of an attempt. It returns the failure if another attempt should follow."""
        outcome, code, detail = result["outcome"], result["code"], result["detail"]
        if result.get("copies") or ("copies" in result and outcome == "ok"):
            return self._record_copies(result["copies"], began)
        if outcome not in ("ok", "below_request"):
            return self.record_failure(Failure(detail, code, is_temporary(result), outcome != "refused"), began)
        evidence = decode_evidence(result["evidence"])
        if outcome == "ok":
            self.result = Published(result.get("offset"), evidence, self.key, result.get("repeat", False))
        else:
            self.result = below = BelowRequest(detail, code=code, key=self.key)
            below.offset, below.evidence = result.get("offset"), evidence
        return None

    def _record_copies(self, results: list[Json], began: float) -> Failure | None:
        temporary = self.copies.merge(results)
        copies, evidence = self.copies.all, self.copies.lowest_evidence()
        if any(copy.outcome != "refused" for copy in copies):
            self.uncertain_since = min(self.uncertain_since, began)
        if missing := self.copies.missing():
            return self.record_failure(Failure(missing[0].detail, missing[0].code, temporary), began)
        if weak := [copy for copy in copies if copy.outcome == "below_request"]:
            detail = f"the evidence is weaker in {name_queues(weak)}: {weak[0].detail}"
            self.result = below = BelowRequest(detail, code=weak[0].code, key=self.key)
            below.offset, below.evidence, below.copies = None, evidence, copies
        else:
            repeat = bool(copies) and all(copy.repeat for copy in copies)
            self.result = Published(None, evidence, self.key, repeat, copies)
        return None

    def record_failure(self, failure: Failure, began: float) -> Failure | None:
        if failure.uncertain:
            self.uncertain_since = min(self.uncertain_since, began)
            self.copies.note_unanswered()
        if failure.temporary and (self.key or not failure.uncertain):
            return failure
        self.fail(failure)
        return None

    def fail(self, failure: Failure) -> None:
        missing = self.copies.missing()
        where = f" in {name_queues(missing)}" if missing else ""
        error: Error
        if self.uncertain_since == math.inf:
            detail = f"the message is not stored{where}: {failure.detail}" if missing else failure.detail
            error = Refused(detail, code=failure.code, key=self.key)
        elif self.copies.is_partial():
            error = PartlyStored(f"the message is stored, but not{where}: {failure.detail}", code="E1025", key=self.key)
        else:
            detail = f"the message may or may not be stored{where}: {failure.detail}"
            error = Indeterminate(detail, code=failure.code, key=self.key)
        error.copies = self.copies.all
        self.result = error


def _header_value(name: str, value: str | bytes) -> bytes:
    if not isinstance(value, str | bytes):
        raise TypeError(f"the header {name!r} must be a str or bytes, not {type(value).__name__}")
    return value.encode(errors="surrogateescape") if isinstance(value, str) else value


class Publication:
    """One call that publishes to a queue or an exchange."""

    def __init__(
        self,
        to: str | Exchange,
        messages: Iterable[Body | Message],
        want: str | None,
        within: Duration | None,
        timeout: Duration,
    ) -> None:
        if isinstance(messages, str | bytes | Mapping):
            raise TypeError(f"a batch is a list of messages, not {type(messages).__name__}")
        self._to = to
        self._path = (exchange_path(to.name) if isinstance(to, Exchange) else queue_path(to)) + "/messages"
        self._messages = [Outgoing(m if isinstance(m, Message) else Message(m)) for m in messages]
        self._pending = deque(self._messages)
        self._query = {} if want is None else {"want": want}
        if not isinstance(to, Exchange):
            if any(message.routing_key for message in self._messages):
                raise ValueError("only a message to an exchange has a routing key")
        elif to.allow_unroutable:
            self._query["allowUnroutable"] = "1"
        self._timeout = seconds("timeout", timeout)
        if within is not None:
            self._query["within"] = format_duration(seconds("within", within))
            self._timeout += seconds("within", within)
        self._deadline = time.monotonic() + self._timeout

    async def run(self, cluster: Cluster) -> list[Published | Error]:
        failures = 0
        while self._pending:
            try:
                await self._assign_keys(cluster)
                async with cluster.publishing:
                    if time.monotonic() > self._deadline + CONNECT_TIMEOUT:
                        raise Failure("the timeout passed while other publishes of this client were in flight")
                    await self._attempt(cluster)
                failures = 0
            except Failure as failure:
                failures += 1
                pause = retry_pause(failures)
                if not failure.temporary or time.monotonic() + pause > self._deadline:
                    while self._pending:
                        self._pending.popleft().fail(failure)
                elif self._pending:
                    await cluster.runtime.sleep(pause)
        return [message.result for message in self._messages if message.result]

    async def _assign_keys(self, cluster: Cluster) -> None:
        await cluster.learn_members()
        for message in self._pending:
            message.key = message.key or uuid.uuid4().hex

    async def _attempt(self, cluster: Cluster) -> None:
        """Sends the first pending messages. It raises Failure if some of them need another attempt."""
        timeout = max(self._deadline - time.monotonic(), CONNECT_TIMEOUT)
        if (repeat_until := await self._repeat_until(cluster)) is None:
            return
        timeout = min(timeout, repeat_until - time.monotonic())
        batch = self._take_batch()
        node, began = cluster.pick(), time.monotonic()
        try:
            answer = await cluster.send(node, self._request(batch), timeout)
            results = answer.get("results") or [answer] * len(batch)
            if len(results) != len(batch) or not all("outcome" in result for result in results):
                raise Failure(f"{node.url} did not answer as a weida node does", uncertain=True)
            failures = [message.record(result, began) for message, result in zip(batch, results, strict=True)]
        except Failure as failure:
            failures = [message.record_failure(failure, began) for message in batch]
        unfinished = [message for message in batch if not message.result]
        self._pending.extendleft(reversed([message for message in unfinished if not message.copies.all]))
        # A message that waits for one of its queues must not hold up the messages to other queues.
        self._pending.extend(message for message in unfinished if message.copies.all)
        if any(isinstance(message.result, Published) for message in batch):
            self._deadline = time.monotonic() + self._timeout
        if again := next(filter(None, failures), None):
            node.avoid()
            raise again

    async def _repeat_until(self, cluster: Cluster) -> float | None:
        """Returns when the next attempt must have ended. It fails a message and returns None if that is too soon."""
        uncertain = [message for message in self._next_messages() if message.uncertain_since < math.inf]
        if not uncertain:
            return math.inf
        since = min(message.uncertain_since for message in uncertain)
        if isinstance(self._to, Exchange):
            window = await cluster.routed_key_window(self._to.name, {message.routing_key for message in uncertain})
        else:
            window = await cluster.key_window(self._to)
        # The other half of the window is for a node that still works on the last attempt.
        if time.monotonic() < since + window / 2:
            return since + window
        queue = "one of its queues" if isinstance(self._to, Exchange) else "the queue"
        for message in self._pending:
            if message.uncertain_since == since:
                message.fail(Failure(f"{queue} remembers its key for only {window:g} s, so it was not sent again"))
        self._pending = deque(message for message in self._pending if not message.result)
        return None

    def _next_messages(self) -> list[Outgoing]:
        """Returns those that the next request may have. Messages that wait for a queue are not mixed with others."""
        waits = bool(self._pending[0].copies.all)
        return list(takewhile(lambda message: bool(message.copies.all) == waits, islice(self._pending, BATCH_MESSAGES)))

    def _take_batch(self) -> list[Outgoing]:
        most = len(self._next_messages())
        batch = [self._pending.popleft()]
        size = batch[0].size
        while len(batch) < most and not batch[0].large and not self._pending[0].large:
            if (size := size + self._pending[0].size) > BATCH_BYTES:
                break
            batch.append(self._pending.popleft())
        return batch

    def _request(self, batch: list[Outgoing]) -> Request:
        first = batch[0]
        if not first.large:
            body = json.dumps({"messages": [message.in_batch() for message in batch]}).encode()
            return Request("POST", self._path + "/batch", self._query, body)
        headers = {"Weida-Header-" + name: value for name, value in first.headers.items()}
        if first.key:
            headers["Idempotency-Key"] = first.key.encode()
        options = {name: str(value) for name, value in first.options().items()}
        return Request("POST", self._path, self._query | options, first.body, headers)


def only_published(results: list[Published | Error]) -> Published:
    if isinstance(results[0], Error):
        raise results[0]
    return results[0]


def all_published(results: list[Published | Error]) -> list[Published]:
    if errors := [result for result in results if isinstance(result, Error)]:
        error = BatchError(f"{len(errors)} of {len(results)} messages failed, the first as {errors[0]!r}")
        error.code, error.results = errors[0].code, results
        raise error
    return [result for result in results if isinstance(result, Published)]
