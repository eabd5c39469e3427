"""The addresses of host names."""

import ipaddress
import socket
from concurrent.futures import Future

from ._blocking_runtime import start_thread

# A connection waits this long for a lookup before it uses the previous answer.
LOOKUP_PATIENCE = 0.25
# A name may have several addresses. The next one is tried after this long.
ADDRESS_TIMEOUT = 0.5


class Names:
    """Looks up each name in a thread of its own, because the program's handlers may fill any pool of threads."""

    def __init__(self) -> None:
        self._lookups: dict[str, Future[list[str]]] = {}  # the latest of each name
        self._answers: dict[str, list[str]] = {}

    def look_up(self, host: str) -> Future[list[str]]:
        """Starts a lookup, unless one of that name is in flight."""
        if (running := self._lookups.get(host)) and not running.done():
            return running
        lookup: Future[list[str]] = Future()
        lookup.set_running_or_notify_cancel()  # no waiter can cancel it now
        if _is_address(host):
            lookup.set_result([host])
        else:
            start_thread(lookup, lambda: self._resolve(host))
            self._lookups[host] = lookup
        return lookup

    def patience(self, host: str, timeout: float | None) -> float | None:
        """Returns how long to wait for a lookup."""
        return LOOKUP_PATIENCE if host in self._answers else timeout

    def addresses(self, host: str, lookup: Future[list[str]]) -> list[str]:
        """Returns the answer of a lookup. If that is late or has failed, it returns the previous one."""
        if host in self._answers:
            return self._answers[host]
        return lookup.result(timeout=0)

    def _resolve(self, host: str) -> list[str]:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        self._answers[host] = list(dict.fromkeys(str(address[0]) for *_, address in found))
        return self._answers[host]


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
