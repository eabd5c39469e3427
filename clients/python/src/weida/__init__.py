"""Client of the weida message broker. Client blocks, and AsyncClient is for asyncio."""

from ._async import AsyncClient
from ._blocking import Client
from ._errors import BatchError, BelowRequest, Error, Gap, Indeterminate, PartlyStored, Refused, Reject, RetryAfter
from ._reader import AsyncReader, Reader
from ._values import Body, Copy, Duration, Evidence, Job, Message, Published, Record, Start

__all__ = [
    "AsyncClient",
    "AsyncReader",
    "BatchError",
    "BelowRequest",
    "Body",
    "Client",
    "Copy",
    "Duration",
    "Error",
    "Evidence",
    "Gap",
    "Indeterminate",
    "Job",
    "Message",
    "PartlyStored",
    "Published",
    "Reader",
    "Record",
    "Refused",
    "Reject",
    "RetryAfter",
    "Start",
]
