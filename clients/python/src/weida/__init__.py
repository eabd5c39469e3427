"""Client of the weida message broker. Client blocks, and AsyncClient is for asyncio."""

from ._async import AsyncClient
from ._blocking import Client
from ._errors import BatchError, BelowRequest, Error, Indeterminate, PartlyStored, Refused, Reject, RetryAfter
from ._values import Body, Copy, Duration, Evidence, Job, Message, Published

__all__ = [
    "AsyncClient",
    "BatchError",
    "BelowRequest",
    "Body",
    "Client",
    "Copy",
    "Duration",
    "Error",
    "Evidence",
    "Indeterminate",
    "Job",
    "Message",
    "PartlyStored",
    "Published",
    "Refused",
    "Reject",
    "RetryAfter",
]
