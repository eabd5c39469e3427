"""The choice of a node for each attempt, and what the client knows of the cluster."""

import json
import math
import random
import time
from typing import Protocol
from urllib.parse import quote

from ._config import Config
from ._http import Http, Request
from ._node import Failure, Json, Node
from ._runtime import Runtime, Task
from ._token import Token
from ._token_function import TokenFunction
from ._values import parse_duration

MEMBERS = "/v1/members"
MEMBERS_MAX_AGE = 10.0
LOOKUP_TIMEOUT = 10.0
PUBLISHES_IN_FLIGHT = 32

_random = random.SystemRandom()  # the functions of random would change the sequence of a program that has a seed


def queue_path(queue: str) -> str:
    if not queue.strip("."):
        raise ValueError(f"{queue!r} is not the name of a queue")
    return "/v1/queues/" + quote(queue, safe="")


def exchange_path(exchange: str) -> str:
    if not exchange.strip("."):
        raise ValueError(f"{exchange!r} is not the name of an exchange")
    return "/v1/exchanges/" + quote(exchange, safe="")


def retry_pause(failures: int) -> float:
    """Returns the pause after some failures in a row. The first ones are short, because the next node may work."""
    return min(0.01 * 2.0 ** min(failures, 10), 1) * _random.uniform(0.5, 1)


class HeldName(Protocol):
    """A reader's lease on its name, as the client and its other readers use it."""

    @property
    def path(self) -> str: ...

    def is_left(self) -> bool: ...

    def note_wanted(self) -> None: ...

    async def release(self) -> None: ...


class Cluster:
    def __init__(self, config: Config, runtime: Runtime, http: Http) -> None:
        self.runtime = runtime
        self._config = config
        self._http = http
        function = config.token_function
        self._token = TokenFunction(function, runtime) if function else Token(config.token, config.token_file)
        self._nodes = [Node(url, runtime, http) for url in config.urls]
        if config.follows_members:
            _random.shuffle(self._nodes)
        self.publishing = runtime.semaphore(PUBLISHES_IN_FLIGHT)
        self.name_leases: set[HeldName] = set()  # those that a queue may have
        self._closed = False
        self._members_at: float | None = None  # when the members were last asked for; None before the first answer
        self._lookups: dict[str, Task[Json]] = {}  # those in flight, by path

    async def close(self) -> None:
        for lease in list(self.name_leases):
            await lease.release()
        self._closed = True
        await self._http.close()
        await self.runtime.close()

    def pick(self) -> Node:
        """Returns the node whose last failure is longest ago. The client thus stays with a node while that works."""
        if self._closed:
            raise RuntimeError("the client is closed")
        return min(self._nodes, key=lambda node: node.failed_at)

    async def send(self, node: Node, request: Request, timeout: float | None) -> Json:
        """Makes one attempt, or raises Failure."""
        if isinstance(self._token, TokenFunction):
            await self._token.prepare(timeout)
        token, sent_at = self._token.value, time.time()
        try:
            answer = await node.send(request, token, timeout)
        except Failure as failure:
            if failure.denied == "token":
                failure.temporary = self._may_get_access(token, sent_at) or not self._all_deny(failure)
            elif failure.denied:
                failure.temporary = not self._all_deny(failure)
            raise
        if token == self._token.value:
            self._token.note_accepted()
        if self._members_are_outdated():
            self._members_at = time.monotonic()
            self._look_up(MEMBERS)
        return answer

    def _may_get_access(self, denied: str | None, sent_at: float) -> bool:
        """Reports whether a denied token has been replaced, or may soon be."""
        if isinstance(self._token, TokenFunction):
            return self._token.awaits_renewal(denied, sent_at)
        if not self._token.read_again() and denied == self._token.value:
            return self._token.awaits_replacement()
        for node in self._nodes:
            if node.state == "denied":
                node.state = "usable"
        return True

    def _all_deny(self, failure: Failure) -> bool:
        """Reports whether a denial is final. One node may lag behind a new token, or have an expired certificate."""
        states = {node.state for node in self._nodes}
        if failure.denied != "token" and self._members_at is not None:
            return states == {"denied"}
        return "usable" not in states

    def _members_are_outdated(self) -> bool:
        if self._members_at is None or not self._config.follows_members:
            return False
        age = time.monotonic() - self._members_at
        return age > MEMBERS_MAX_AGE or (age > 1 and any(node.failed_at > self._members_at for node in self._nodes))

    async def learn_members(self) -> None:
        """The first call asks a node for the members, and may raise Failure."""
        if self._members_at is None:
            await self._look_up(MEMBERS).result()

    async def describe(self, queue: str) -> Json:
        """Returns a queue's resource, or raises Failure."""
        return await self._look_up(queue_path(queue)).result()

    async def key_window(self, queue: str) -> float:
        """Returns how long a queue remembers a key at its present rate, or raises Failure."""
        node, resource = self.pick(), await self.describe(queue)
        if not resource.get("live"):
            node.avoid()
            raise Failure(f"{node.url} does not reach the leader of the queue")
        window = parse_duration(resource["spec"].get("deduplication", {}).get("window", "10m"))
        return min(window, float(resource["live"].get("keyWindowSeconds", window)))

    async def routed_key_window(self, exchange: str, routing_keys: set[str]) -> float:
        """Is key_window for all queues that some routing keys reach."""
        body = json.dumps({"routingKeys": list(routing_keys)}, ensure_ascii=False).encode()
        request = Request("POST", exchange_path(exchange) + "/key-window", body=body)
        window = (await self.send(self.pick(), request, LOOKUP_TIMEOUT))["seconds"]
        return math.inf if window is None else float(window)

    def _look_up(self, path: str) -> Task[Json]:
        """Starts a GET, unless the same one is in flight."""
        self._lookups = {other: task for other, task in self._lookups.items() if not task.done()}
        if path not in self._lookups:
            self._lookups[path] = self.runtime.spawn(self._get(path))
        return self._lookups[path]

    async def _get(self, path: str) -> Json:
        try:
            answer = await self.send(self.pick(), Request("GET", path), LOOKUP_TIMEOUT)
        except Failure as failure:
            failure.uncertain = False  # a GET changes nothing
            raise
        if path == MEMBERS:
            self._learn(answer)
        return answer

    def _learn(self, answer: Json) -> None:
        # A node that lags may not list the feature yet, but a cluster never loses it.
        if self._members_at is None and "idempotency-keys" not in (answer.get("features") or []):
            raise Failure("the node is too old for this package; upgrade the cluster", "E1020", temporary=True)
        self._members_at = time.monotonic()
        if self._config.follows_members:
            urls = {*self._config.urls, *(m["https"] for m in answer.get("members") or [] if m.get("https"))}
            added = urls - {node.url for node in self._nodes}
            self._nodes = [node for node in self._nodes if node.url in urls]
            self._nodes += [Node(url, self.runtime, self._http) for url in added]
