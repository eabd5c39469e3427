"""The token that a function of the program returns, and its renewal."""

import base64
import json
import math
import time

from ._node import Failure
from ._runtime import Runtime, Task
from ._token import REPLACEMENT_WAIT, TokenSource, is_token

# The least time between two calls while the token is usable, or after a failure.
PAUSE = 1.0
# The longest wait of one attempt for a call, and the steps of that wait.
WAIT = 10.0
WAIT_STEP = 0.01


def _end(token: str) -> float:
    """Returns when a JWT ends. Any other token has no end."""
    try:
        return float(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"])
    except (ValueError, LookupError, TypeError):
        return math.inf


def _remaining(token: str, since: float) -> float:
    """Returns how long a JWT lasts from a time. Any other token, or one that has ended, lasts until a denial."""
    remaining = _end(token) - since
    return remaining if remaining > 0 else math.inf


class TokenFunction:
    def __init__(self, source: TokenSource, runtime: Runtime) -> None:
        self.value: str | None = None
        self._source = source
        self._runtime = runtime
        self._usable_until = self._call_at = -math.inf
        self._call: Task[None] | None = None
        self._problem = ""
        self._accepted = False
        self._denied_at: float | None = None  # of the first denial since a token was accepted

    async def prepare(self, timeout: float | None) -> None:
        """Starts a call that is due, and waits for it only if there is no usable token. It may raise Failure."""
        if time.time() >= self._call_at and not self._is_calling():
            self._problem = "has not returned"
            self._call = self._runtime.spawn(self._renew())
        deadline = time.monotonic() + (WAIT if timeout is None else min(timeout, WAIT))
        while time.time() >= self._usable_until:
            if not self._is_calling() or time.monotonic() >= deadline:
                raise Failure(f"the token function {self._problem}")
            await self._runtime.sleep(WAIT_STEP)

    def _is_calling(self) -> bool:
        return self._call is not None and not self._call.done()

    async def _renew(self) -> None:
        try:
            value = await self._runtime.call(self._source)
        except Exception as error:
            self._fail(f"{type(error).__name__}: {error}")
            return
        if not isinstance(value, str) or not is_token(value.strip()):
            self._fail("its result is not a token")
            return
        self.value = value.strip()
        remaining = _remaining(self.value, time.time())
        self._usable_until = time.time() + max(remaining, PAUSE)
        self._call_at = time.time() + max(remaining / 2, PAUSE)

    def _fail(self, why: str) -> None:
        self._problem, self._call_at = f"has failed: {why}", time.time() + PAUSE

    def note_accepted(self) -> None:
        self._accepted, self._denied_at = True, None

    def awaits_renewal(self, denied: str | None, sent_at: float) -> bool:
        """Notes a denial, and reports whether it is too early to give up."""
        if denied == self.value:
            self._usable_until = self._call_at = -math.inf
        # A token may end while its request waits for messages, and the cluster's clock may be a little ahead.
        if _remaining(denied or "", sent_at) < time.time() - sent_at + PAUSE:
            return True
        # A file or a cache keeps its last token while the provider is down.
        if self._accepted and _end(denied or "") <= time.time():
            return True
        self._denied_at = self._denied_at or time.monotonic()
        return self._accepted and time.monotonic() < self._denied_at + REPLACEMENT_WAIT
