"""The settlements and extensions of a worker's messages."""

import json
import logging
import math
import time
from collections.abc import Callable
from itertools import islice

from ._cluster import Cluster, queue_path, retry_pause
from ._errors import Indeterminate, Refused
from ._http import Request
from ._node import Failure, Json
from ._runtime import Condition, Runtime

log = logging.getLogger("weida")

SETTLE_MAX = 1000
SETTLE_TIMEOUT_MIN = 1.0
SETTLE_TIMEOUT_MAX = 5.0
# How long a stopping worker tries to store its last settlements.
FLUSH_TIMEOUT = 30.0


def settle_timeout(ack_timeout: float, failures: int) -> float:
    """Leaves time to try another node before a lease ends. It grows with failures, because all nodes may be slow."""
    return min(max(ack_timeout / 4, SETTLE_TIMEOUT_MIN) * 2.0 ** min(failures, 10), SETTLE_TIMEOUT_MAX)


class Retries:
    """Paces the attempts of a request that is repeated without a limit, and reports an outage."""

    def __init__(self, runtime: Runtime, queue: str) -> None:
        self._runtime = runtime
        self._queue = queue
        self.failures = 0

    async def pause(self, failure: Failure) -> None:
        if not failure.temporary:
            raise Refused(failure.detail, code=failure.code) from None
        self.failures += 1
        level = logging.WARNING if self.failures % 60 == 5 else logging.DEBUG
        log.log(level, "queue %r: trying again: %s", self._queue, failure.detail)
        await self._runtime.sleep(retry_pause(self.failures))


class Leases:
    """Stores the settlements and extensions of a worker's messages."""

    def __init__(self, cluster: Cluster, queue: str, changed: Condition, on_stale: Callable[[], None]) -> None:
        self._cluster = cluster
        self._queue = queue
        self._changed = changed
        self._on_stale = on_stale  # called when a node answers that a lease has ended
        self.held: set[str] = set()  # the receipts that are neither settled nor lost
        self.unsent: dict[str, Json] = {}  # by receipt; a settlement stays here until a node has answered it
        self._flush_until = math.inf

    def settle(self, receipt: str, verb: str, **fields: str) -> None:
        if receipt in self.held:
            if verb != "extend":
                self.held.remove(receipt)
            self.unsent[receipt] = {"receipt": receipt, "verb": verb, **fields}
            self._changed.notify()

    def finish(self) -> None:
        """Makes run return once the settlements are stored."""
        self._flush_until = time.monotonic() + FLUSH_TIMEOUT
        self._changed.notify()

    async def run(self, ack_timeout: float) -> None:
        retries = Retries(self._cluster.runtime, self._queue)
        while True:
            await self._changed.until(lambda: self.unsent or self._flush_until < math.inf)
            if not (count := len(self.unsent)):
                return
            if time.monotonic() > self._flush_until:
                raise Indeterminate(f"no node has confirmed the last {count} settlements, so their messages may return")
            try:
                batch = list(islice(self.unsent.values(), SETTLE_MAX))
                await self._send(batch, settle_timeout(ack_timeout, retries.failures))
                retries.failures = 0
            except Failure as failure:
                await retries.pause(failure)
            self._changed.notify()

    async def _send(self, batch: list[Json], timeout: float) -> None:
        path, node = queue_path(self._queue) + "/messages/settle", self._cluster.pick()
        request = Request("POST", path, body=json.dumps({"settlements": batch}).encode())
        results = (await self._cluster.send(node, request, timeout))["results"]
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
        if any(result.get("code") == "E3001" for result in results):
            self._on_stale()
        if again:
            node.avoid()
            raise again
