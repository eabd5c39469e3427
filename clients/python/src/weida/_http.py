"""A request to a node, for the connections of both clients."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

import httpcore
import httpx

from ._config import Config

CONNECT_TIMEOUT = 2.0
# A node answers a publish within 100 s. The timeout counts from the last byte, so it does not limit a large body.
IDLE_TIMEOUT = 120.0
KEEP_ALIVE = 5.0
# How often a request without an answer calls Attempt.give_up.
POLL = 0.25

TIMEOUTS = (TimeoutError, httpcore.TimeoutException)
BROKEN = (OSError, httpcore.NetworkError, httpcore.ProtocolError, httpcore.ProxyError)


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    headers: Mapping[str, bytes] = field(default_factory=dict)
    wait: float = 0
    """How long the node is asked to hold the request."""


@dataclass
class Attempt:
    """One request on its way to one node."""

    url: str
    request: Request
    token: str | None = field(repr=False)
    timeout: float | None
    give_up: Callable[[], bool]
    """Ends the attempt with TimeoutError if it returns True."""
    connect_timeout: float | None = CONNECT_TIMEOUT
    sent: bool = False
    """The request may have reached the node."""

    def observe(self, event: str, info: dict[str, Any]) -> None:
        """Takes a trace event of httpcore."""
        if event.endswith("send_request_headers.started") and info["request"].method != b"CONNECT":
            self.sent = True

    def arguments(self, trace: Callable[[str, dict[str, Any]], object]) -> dict[str, Any]:
        """Returns the arguments for the method request of httpcore's pools."""
        url = httpx.URL(self.url + self.request.path, params=self.request.query)
        headers = {"Host": url.netloc, "X-Weida": b"1", **self.request.headers}
        if self.token:
            headers["Authorization"] = b"Bearer " + self.token.encode()
        timeouts = {"connect": self.connect_timeout, "read": IDLE_TIMEOUT, "write": IDLE_TIMEOUT}
        return {
            "method": self.request.method,
            "url": httpcore.URL(scheme=url.raw_scheme, host=url.raw_host, port=url.port, target=url.raw_path),
            "headers": [(name.encode(), value) for name, value in headers.items()],
            "content": self.request.body or (b"" if self.request.method == "POST" else None),
            "extensions": {"timeout": timeouts, "trace": trace},
        }


def pool_options(config: Config) -> dict[str, Any]:
    return {"ssl_context": config.tls, "proxy": config.proxy, "max_connections": None, "keepalive_expiry": KEEP_ALIVE}


class Http(Protocol):
    async def send(self, attempt: Attempt) -> httpcore.Response:
        """Returns the whole answer, or raises one of TIMEOUTS and BROKEN."""

    async def close(self) -> None: ...
