"""The exceptions that the client raises, and those that a handler raises."""

from collections.abc import Sequence
from typing import Literal

from ._values import Copy, Duration, Evidence, Published, seconds


class Error(Exception):
    """The base of the client's errors.

    code is the broker's error code, such as "E1011", or "". key is the idempotency key of a message, with which a later
    publish is safe. It is None if the cluster does not support keys. copies has what is known about each queue of a
    message to an exchange.
    """

    copies: Sequence[Copy] = ()

    def __init__(self, message: str, *, code: str = "", key: str | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.key = key


class Refused(Error):
    """The call has stored nothing."""


class Indeterminate(Error):
    """The message may or may not be stored."""


class PartlyStored(Error):
    """Some queues of an exchange have the message, and the others have refused it."""


class BelowRequest(Error):
    """The message is stored, with weaker evidence than requested."""

    offset: int | None
    evidence: Evidence


class BatchError(Error):
    """At least one message of a batch has failed. results has the result or the error of each message, in order."""

    results: Sequence[Published | Error]


class Gap(Error):
    """A reader misses some messages, or has got some that the queue has lost. Iterating again goes on at cursor."""

    reason: Literal["cut", "lost", "replaced"]
    offsets: range
    cursor: str


class Reject(Exception):
    """A handler raises Reject to move its message to the dead-letter queue. Without one, the message is removed."""


class RetryAfter(Exception):
    """A handler raises RetryAfter to fail the attempt, and to choose the delay before the next one."""

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds("delay", delay)
