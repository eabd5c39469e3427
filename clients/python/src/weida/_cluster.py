"""The choice of a node for each attempt, and what the client knows of the cluster."""

import asyncio
import json
import math
import random
import time
from urllib.parse import quote

from ._config import Config
from ._http import Http, Request
from ._node import Failure, Json, Node
from ._values import parse_duration

MEMBERS = "/v1/members"
MEMBERS_MAX_AGE = 10.0
LOOKUP_TIMEOUT = 10.0
PUBLISHES_IN_FLIGHT = 32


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
    return min(0.01 * 2.0 ** min(failures, 10), 1) * random.uniform(0.5, 1)


class Cluster:
    def __init__(self, config: Config) -> None:
        self._config = config
        self._http = Http(config)
        self._nodes = [Node(url, self._http) for url in config.urls]
        if config.follows_members:
            random.shuffle(self._nodes)
        self.publishing = asyncio.Semaphore(PUBLISHES_IN_FLIGHT)
        self._has_keys = False
        self._members_at: float | None = None  # when the members were last asked for; None before the first answer
        self._lookups: dict[str, asyncio.Task[Json]] = {}  # those in flight, by path

    async def close(self) -> None:
        for task in self._lookups.values():
            task.cancel()
        await asyncio.gather(*self._lookups.values(), return_exceptions=True)
        await self._http.close()

    def pick(self) -> Node:
        """Returns the node whose last failure is longest ago. The client thus stays with a node while that works."""
        return min(self._nodes, key=lambda node: node.failed_at)

    async def send(self, node: Node, request: Request, timeout: float | None) -> Json:
        """Makes one attempt, or raises Failure."""
        try:
            answer = await node.send(request, timeout)
        except Failure as failure:
            if failure.denied and self._all_deny(failure):
                failure.temporary = False
            raise
        if self._members_are_outdated():
            self._members_at = time.monotonic()
            self._look_up(MEMBERS)
        return answer

    def _all_deny(self, failure: Failure) -> bool:
        """Reports whether a denial is final. One node may lag behind a new token, or have an expired certificate."""
        states = {node.state for node in self._nodes}
        if failure.denied == "certificate" and self._members_at is not None:
            return states == {"denied"}
        return "usable" not in states

    def _members_are_outdated(self) -> bool:
        if self._members_at is None or (self._has_keys and not self._config.follows_members):
            return False
        age = time.monotonic() - self._members_at
        return age > MEMBERS_MAX_AGE or (age > 1 and any(node.failed_at > self._members_at for node in self._nodes))

    async def supports_keys(self, *, ask_again: bool = False) -> bool:
        """Reports whether the cluster deduplicates by key. The first call asks a node, and may raise Failure."""
        if self._members_at is None or (ask_again and not self._has_keys):
            await asyncio.shield(self._look_up(MEMBERS))
        return self._has_keys

    async def describe(self, queue: str) -> Json:
        """Returns a queue's resource, or raises Failure."""
        return await asyncio.shield(self._look_up(queue_path(queue)))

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

    def _look_up(self, path: str) -> asyncio.Task[Json]:
        """Starts a GET, unless the same one is in flight."""
        if path not in self._lookups:
            self._lookups[path] = asyncio.create_task(self._get(path))
            self._lookups[path].add_done_callback(lambda task: task.cancelled() or task.exception())  # nobody may wait
        return self._lookups[path]

    async def _get(self, path: str) -> Json:
        try:
            answer = await self.send(self.pick(), Request("GET", path), LOOKUP_TIMEOUT)
        except Failure as failure:
            failure.uncertain = False  # a GET changes nothing
            raise
        finally:
            del self._lookups[path]
        if path == MEMBERS:
            self._learn(answer)
        return answer

    def _learn(self, answer: Json) -> None:
        self._members_at = time.monotonic()
        # A node that lags may not list the feature yet, but a cluster never loses it.
        self._has_keys = self._has_keys or "idempotency-keys" in (answer.get("features") or [])
        if self._config.follows_members:
            urls = {*self._config.urls, *(m["https"] for m in answer.get("members") or [] if m.get("https"))}
            added = urls - {node.url for node in self._nodes}
            self._nodes = [node for node in self._nodes if node.url in urls] + [Node(url, self._http) for url in added]
