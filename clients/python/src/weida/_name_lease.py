"""The lease that makes a reader the only one of its name."""

import asyncio
import contextlib
import json
import math
import secrets
import threading
import time
from collections.abc import Callable, Iterator

from ._cluster import Cluster, HeldName
from ._http import Request
from ._node import Failure, Json
from ._runtime import Call

RENEW_INTERVAL = 2.0
# The time between two checks of a lease, and between two requests for a name that another reader has.
POLL = 0.25
# A reader that the program has not called for this long gives up its name.
IDLE_MAX = 300.0


def _current_caller() -> asyncio.Task[object] | threading.Thread:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # no event loop runs
        return threading.current_thread()


class NameLease:
    """Is renewed in the background, so that a slow handler keeps the name."""

    def __init__(self, cluster: Cluster, path: str) -> None:
        self._cluster = cluster
        self.path = path
        self._id = secrets.token_hex(16)
        self._requesting = cluster.runtime.semaphore(1)
        self._valid_until = -math.inf
        self._renewed_at = -math.inf
        self._held = False  # the queue may have the lease
        self._renewing = False  # _keep runs
        self._calls = 0  # of the reader that are under way
        self._called_at = time.monotonic()
        self._caller = _current_caller()  # of the reader's last call
        self._wanted_at = -math.inf  # when another reader of the client last found this one left, with the name
        self._idle_max = IDLE_MAX
        self.start = ""  # the cursor that the name gets if the queue does not have it

    def is_valid(self) -> bool:
        return time.monotonic() < self._valid_until

    def doubt(self) -> None:
        """Makes the reader ask for its name again before its next record."""
        if self._held:
            self._valid_until = -math.inf

    def store_fields(self) -> dict[str, str]:
        """Returns what a request that stores a position says of the lease."""
        return {"lease": self._id} if self._held else {}

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        self._calls += 1
        self._caller = _current_caller()
        try:
            yield
        finally:
            self._calls -= 1
            self._called_at = time.monotonic()

    def release_after(self, idle: float) -> None:
        """Lowers the time for which an unused reader keeps its name. Any thread may call it."""
        self._idle_max = min(self._idle_max, idle)

    async def take(self, send: Callable[[Request], Call[Json]], wait: float) -> Json:
        """Asks for the name. If the cluster has no leases, the answer is held and lacks a cursor."""
        async with self._requesting:
            sent = time.monotonic()
            answer = await send(self._request({"cursor": self.start}, wait))
            if not answer.get("held"):
                self._forget()
                for other in self.left_holders():
                    other.note_wanted()
                return answer
            self._held, self._renewed_at, self._valid_until = True, sent, sent + answer["seconds"]
            self._cluster.name_leases.add(self)
        if not self._renewing:
            self._cluster.runtime.spawn(self._keep())
            self._renewing = True
        return answer

    async def release(self) -> None:
        """Makes one attempt. If that fails, the lease expires."""
        if not self.is_valid():  # a request for the name may be waiting for the end of an outage
            self._forget()
            return
        async with self._requesting:
            if self._held:
                self._forget()
                with contextlib.suppress(Failure):
                    await self._cluster.send(self._cluster.pick(), self._request({"release": True}), RENEW_INTERVAL)

    def left_holders(self) -> list[HeldName]:
        """Returns the client's leases on this name whose readers the program has left."""
        return [other for other in self._cluster.name_leases if other.path == self.path and other.is_left()]

    def note_wanted(self) -> None:
        """Records that another reader of the client waits for the name."""
        self._wanted_at = time.monotonic()

    def is_left(self) -> bool:
        """Another thread or task that still runs may be handling a record."""
        caller = self._caller
        runs = caller.is_alive() if isinstance(caller, threading.Thread) else not caller.done()
        return self._calls == 0 and (caller is _current_caller() or not runs)

    def _forget(self) -> None:
        self._held, self._valid_until = False, -math.inf
        self._cluster.name_leases.discard(self)

    def _request(self, fields: Json, wait: float = 0) -> Request:
        return Request("POST", self.path, body=json.dumps({"lease": self._id, **fields}).encode(), wait=wait)

    def _is_abandoned(self) -> bool:
        """A program that waits for a name which it has itself has probably left the earlier reader's loop."""
        now = time.monotonic()
        wanted = now - self._wanted_at < RENEW_INTERVAL
        limit = min(self._idle_max, RENEW_INTERVAL) if wanted else self._idle_max
        return self._calls == 0 and now - self._called_at >= limit

    async def _keep(self) -> None:
        """Ends at once if spawn runs it in the caller's thread, as it does while the interpreter exits."""
        try:
            while self._renewing and self._held and self.is_valid():
                if self._is_abandoned():
                    await self.release()
                elif time.monotonic() - self._renewed_at >= RENEW_INTERVAL:
                    await self._renew()
                await self._cluster.runtime.sleep(POLL)
        except asyncio.CancelledError:  # the event loop ends
            await self.release()
            raise
        finally:
            self._renewing = False

    async def _renew(self) -> None:
        """Leaves any answer but a renewal to the reader's next call, which then asks again."""
        async with self._requesting:
            if not self.is_valid():
                return
            sent, request = time.monotonic(), self._request({"cursor": self.start})
            try:
                answer = await self._cluster.send(self._cluster.pick(), request, 2 * RENEW_INTERVAL)
            except Failure as failure:
                if not failure.temporary:
                    self._valid_until = -math.inf
                return
            self._renewed_at = sent
            self._valid_until = sent + answer["seconds"] if answer["renewed"] else -math.inf
