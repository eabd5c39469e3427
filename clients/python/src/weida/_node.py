"""One request to one node."""

import itertools
import json
import math
import ssl
import time
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

import httpcore

from ._http import BROKEN, TIMEOUTS, Attempt, Http, Request
from ._runtime import Runtime

Json: TypeAlias = dict[str, Any]

# A request without an answer is followed by a probe after PROBE_AFTER. The node is silent if it does not answer the
# probe within PROBE_POLLS polls. The time is counted in polls, so that a blocked program uses up only one of them.
PROBE_AFTER = 1.0
PROBE_POLLS = 8
# Other nodes are preferred to a silent one for this long, even if they fail.
SILENT_PENALTY = 10.0


@dataclass
class Failure(Exception):
    """Why an attempt has failed."""

    detail: str
    code: str = ""
    temporary: bool = True
    uncertain: bool = False
    """The request may have taken effect."""
    denied: Literal["token", "certificate", "proxy", ""] = ""


class Node:
    def __init__(self, url: str, runtime: Runtime, http: Http) -> None:
        self.url = url
        self.failed_at = 0.0
        self.state: Literal["usable", "unreachable", "denied"] = "usable"
        self._runtime = runtime
        self._http = http
        self._answered_at = -math.inf
        self._silent_at = -math.inf  # when a probe last timed out
        self._next_probe = -math.inf  # infinite while a probe is in flight

    async def send(self, request: Request, token: str | None, timeout: float | None) -> Json:
        """Returns a success, a gap, or the results of a batch or a settle. It raises Failure for anything else."""
        try:
            response = await self._exchange(request, token, timeout)
            self.state, self._answered_at = "usable", time.monotonic()
            return self._decode(response)
        except Failure as failure:
            if failure.denied:
                self.state = "denied"
            if failure.temporary:
                self.avoid()
            raise

    def avoid(self, penalty: float = 0) -> None:
        """Makes the next attempt prefer another node."""
        self.failed_at = max(self.failed_at, time.monotonic() + penalty)

    async def _exchange(self, request: Request, token: str | None, timeout: float | None) -> httpcore.Response:
        overdue = time.monotonic() + request.wait + PROBE_AFTER
        attempt = Attempt(self.url, request, token, timeout, lambda: self._is_silent(overdue, token))
        try:
            return await self._http.send(attempt)
        except TIMEOUTS:
            self.avoid(SILENT_PENALTY)
            failure = Failure(f"{self.url} did not answer in time", uncertain=attempt.sent)
        except httpcore.ProxyError as error:
            status = str(error)[:3]  # the rest is the proxy's own text
            failure = Failure(f"the proxy answered with status {status} for {self.url}")
            failure.denied = "proxy" if status in ("403", "407") else ""
        except BROKEN as error:
            cause = _root_cause(error)
            detail = f"the connection to {self.url} failed: {str(cause) or type(cause).__name__}"
            failure = Failure(detail, uncertain=attempt.sent)
            if isinstance(cause, ssl.SSLCertVerificationError):
                failure.detail = f"the certificate of {self.url} is not trusted: {cause.verify_message}"
                failure.denied = "certificate"
        self.state = "unreachable"
        raise failure

    def _answered_lately(self) -> bool:
        return self._answered_at > time.monotonic() - PROBE_AFTER

    def _is_silent(self, overdue: float, token: str | None) -> bool:
        """Reports whether a probe has timed out since a request became overdue. It starts the next probe if due."""
        if time.monotonic() < overdue or self._answered_lately():
            return False
        if self._silent_at > overdue:
            return True
        if time.monotonic() > self._next_probe:
            self._next_probe = math.inf
            self._runtime.spawn(self._probe(token))
        return False

    async def _probe(self, token: str | None) -> None:
        """Only a timeout counts. A node that refuses connections may still be finishing its requests."""
        polls = itertools.count(1)
        attempt = Attempt(self.url, Request("GET", "/v1/members"), token, None, lambda: next(polls) >= PROBE_POLLS)
        attempt.connect_timeout = None
        try:
            await self._http.send(attempt)
            self._answered_at = time.monotonic()
        except TIMEOUTS:
            if not self._answered_lately():
                self._silent_at = time.monotonic()
                self.avoid(SILENT_PENALTY)
        except BROKEN:
            pass
        finally:
            self._next_probe = time.monotonic() + PROBE_AFTER

    def _decode(self, response: httpcore.Response) -> Json:
        status = response.status
        try:
            answer = json.loads(response.content)
        except ValueError:
            answer = None
        if isinstance(answer, dict) and (status == 200 or answer.keys() & {"results", "evidence", "gap"}):
            return answer
        if status == 407:  # a request to an http URL passes the proxy without a tunnel
            raise Failure(f"the proxy answered with status 407 for {self.url}", denied="proxy")
        denied: Literal["token", ""] = "token" if status == 401 else ""
        temporary = status in (401, 408, 429) or status >= 500
        if not isinstance(answer, dict) or not str(answer.get("code")).startswith("E"):
            # The page of a proxy is not quoted, because it may show the request's headers.
            detail = f"{self.url} answered with status {status}, and not as a weida node does"
            raise Failure(detail, "", temporary, uncertain=status >= 500 or status < 300, denied=denied)
        detail = f"{self.url} does not accept the token: " if denied else ""
        detail += str(answer.get("message") or answer.get("detail"))
        raise Failure(detail, answer["code"], temporary, uncertain=status >= 500 and status != 503, denied=denied)


def _root_cause(error: BaseException) -> BaseException:
    while not isinstance(error, ssl.SSLError) and (cause := error.__cause__ or _wrapped(error)):
        error = cause
    return error


def _wrapped(error: BaseException) -> BaseException | None:
    return next((arg for arg in error.args if isinstance(arg, BaseException)), None)
