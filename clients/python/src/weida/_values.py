"""The values that a program passes to the client and gets from it."""

import base64
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, TypeAlias

Body: TypeAlias = bytes | bytearray | memoryview | str | Mapping[str, Any] | Sequence[Any]
"""Bytes are sent as they are, text as UTF-8, and a dict or a list as JSON."""

Duration: TypeAlias = float | timedelta
"""A number counts seconds."""

Start: TypeAlias = str | int | datetime | timedelta
"""Where a reader begins: "first", "last", "next", a cursor, an offset, a time with its zone, or an age."""


@dataclass(frozen=True)
class Message:
    """A message to publish. The queue stores a repeat of its key only once."""

    body: Body
    _: KW_ONLY
    headers: Mapping[str, str | bytes] | None = None
    key: str | None = None
    delay: Duration | None = None
    ttl: Duration | None = None
    priority: int = 0
    """From 0 to 255. A queue delivers its ready messages of the highest priority first."""
    group: str | None = None
    """Names the message group. A queue needs delivery.groupConcurrency for it."""
    routing_key: str = ""
    """Selects the queues of a message to an exchange."""


@dataclass(frozen=True)
class Evidence:
    """What a message has reached. The level is "accepted", "stored", "replicated", or "none" if it has no queue."""

    level: str
    replicas: int
    flushed: bool

    def __str__(self) -> str:
        if self.level == "stored":
            return "stored:flushed" if self.flushed else "stored:written"
        if self.level == "replicated":
            return f"replicated:{self.replicas}" + (":flushed" if self.flushed else "")
        return self.level


@dataclass(frozen=True)
class Copy:
    """The result of a message to an exchange in one queue."""

    queue: str
    outcome: Literal["ok", "below_request", "refused", "indeterminate"]
    offset: int | None
    evidence: Evidence | None
    repeat: bool
    code: str
    detail: str


@dataclass(frozen=True)
class Published:
    """A message that has the requested evidence."""

    offset: int | None
    """None for a message that is only accepted, and for one to an exchange."""
    evidence: Evidence
    """Of a message to an exchange: the minimum over its copies."""
    key: str | None
    """None if the cluster does not support idempotency keys."""
    repeat: bool
    """An earlier attempt or call has stored the message."""
    copies: Sequence[Copy] = ()
    """Of a message to an exchange: the result in each queue."""


@dataclass(frozen=True)
class _Received:
    body: bytes = field(repr=False)
    headers: Mapping[str, str]
    """In a value that is not UTF-8, the error handler "surrogateescape" stands for the invalid bytes."""
    offset: int

    @property
    def group(self) -> str:
        """The name of the message group, if any."""
        return self.headers.get("weida-group", "")

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)


@dataclass(frozen=True)
class Job(_Received):
    """A message that a worker gives to its handler."""

    attempt: int
    """Counts from 1."""
    priority: int = 0
    exchange: str = ""
    """The exchange that the message was published to, if any."""
    routing_key: str = ""
    redelivered: bool = False
    """A handler may have seen the message before. A job that an operator took from its worker keeps its attempt."""


@dataclass(frozen=True)
class Record(_Received):
    """A message of a history."""

    time: datetime
    """Of its publish."""
    cursor: str
    """The place after this message."""
    priority: int = 0
    exchange: str = ""
    routing_key: str = ""


def decode_message(message: dict[str, Any]) -> dict[str, Any]:
    """Returns the fields that Job and Record share."""
    headers = message["headers"]
    for name, value in message.get("headersBase64", {}).items():
        headers[name] = base64.b64decode(value).decode(errors="surrogateescape")
    return {
        "body": message["body"].encode() if "body" in message else base64.b64decode(message["bodyBase64"]),
        "headers": headers,
        "offset": message["offset"],
        "priority": message.get("priority", 0),
        "exchange": message.get("exchange", ""),
        "routing_key": headers.get("weida-routing-key", ""),
    }


_DAY = 24 * 3600
_UNITS = {"h": 3600, "m": 60, "s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9}


def seconds(name: str, duration: Duration, max_days: int = 365) -> float:
    """Checks an argument against the range that a node takes."""
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(value, int | float):
        raise TypeError(f"{name} is a number of seconds or a timedelta, not {type(value).__name__}")
    if not 0 <= value <= max_days * _DAY:
        raise ValueError(f"{name} must be from 0 seconds to {max_days} days, not {duration!r}")
    return value


def format_duration(value: float) -> str:
    return f"{math.ceil(value * 1000)}ms"


def parse_duration(text: str) -> float:
    """Returns the seconds of a duration that a node has written, such as 1m30s."""
    return sum(float(number) * _UNITS[unit] for number, unit in re.findall(r"([\d.]+)([^\d.]+)", text))
