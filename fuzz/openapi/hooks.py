"""Hooks that turn the requests of schemathesis towards the resources of openapi_test.go.

A random name gets 404 and a random duration 400, so most requests get valid values in most places. Whatever a request
needs or destroys is made just before it.
"""

import base64
import itertools
import json
import os
import random
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias
from urllib.parse import quote, unquote

import requests
import schemathesis
from schemathesis import Case, HookContext, Response

Json: TypeAlias = Any  # a generated value may have any type in any place

SETUP = json.loads(os.environ["WEIDA_OPENAPI_SETUP"])
NAMES = {
    "queues": ["orders", "orders", "dead", "eu/remote", "full"],
    "exchanges": ["eu/events", "eu/events", "all", "empty"],
    "connectors": ["import"],
    "clients": ["admin", "viewer", "client"],
    "queuedefaults": ["jobs"],
    "issuers": ["company"],
    "quotas": ["team"],
    "pools": ["shared"],
    "definitions": ["shop"],
    "nodes": ["n1", "n2", "n3", "n4"],
    "can-stop": ["n1", "n4"],
    "can-stop-zone": ["a"],
    "modules": ["api.js"],
}
ROLES = ["client", "viewer", "nobody", "admin"]
LOST = ["lost0", "lost1", "lost2"]
GROUPS = ["control", "queue/orders", "queue/dead", "queue/lost0", "pool/shared"]

rng = random.Random(SETUP["seed"])
serial = itertools.count(1)
session = requests.Session()
session.trust_env = False
made: list[tuple[str, str]] = []  # the kind and name of what is deleted after the request
since_success: dict[tuple[str, str], Iterator[int]] = {}  # counts the requests of a method and path


def admin(method: str, path: str, body: Json = None, **query: str) -> Json:
    """Send a request as the client admin. Return its answer, or {} if it is refused."""
    headers = {"X-Weida": "1", "Authorization": "Bearer " + SETUP["tokens"]["admin"]}
    response = session.request(
        method, SETUP["url"] + path, params=query, json=body, headers=headers, verify=SETUP["authority"], timeout=120
    )
    if response.status_code == 500:
        raise RuntimeError(f"{method} {path}: {response.text}")
    return response.json() if response.ok else {}


def path_of(kind: str, name: str) -> str:
    return f"/v1/{kind}/{quote(name, safe='')}"


def new_name() -> str:
    return f"scratch{next(serial)}"


def fingerprint() -> str:
    return "sha256:" + rng.randbytes(32).hex()


def silent_url() -> str:
    return "https://127.0.0.1:0/" + new_name()  # no server can have this port


def valid_spec(kind: str) -> Json:
    connector = {"protocol": "file", "direction": "source", "address": "lines", "queue": "orders"}
    return {
        "queues": {},
        "pools": {},
        "exchanges": {"type": rng.choice(["direct", "fanout", "topic"])},
        "clients": {"fingerprint": fingerprint(), "publish": ["a*"], "exchanges": {"consume": ["b"]}},
        "connectors": connector | {"evidence": "stored:flushed", "loss": "none", "policy": {"node": "n1"}},
        "nodes": {"fingerprint": fingerprint(), "address": SETUP["silent"]},
        "issuers": {"url": silent_url(), "audience": "a", "rules": [{"claims": {"sub": "b"}, "client": "client"}]},
        "definitions": {"type": "vhost", "virtualHost": new_name(), "value": "{}"},
        "quotas": {"match": new_name() + ".*", "queues": 1000},
        "queuedefaults": {"match": new_name() + ".*", "queue": {"limits": {"messages": 1000}}},
    }[kind]


def make(kind: str) -> str:
    """Create a resource that a request may destroy, and return its name."""
    name = new_name()
    admin("POST", "/v1/" + kind, {"metadata": {"name": name}, "spec": valid_spec(kind)})
    made.append((kind, name))
    return name


def one_of(*values: Json) -> Callable[[], Json]:
    return lambda: rng.choice(values)


flag = one_of("0", "1")
duration = one_of("1ms", "1s", "90s", "1h")
queue = one_of(*NAMES["queues"])
key = one_of("", "order.paid", "order.eu.all", "order.*", "#")

# Valid values by the name of a parameter. None leaves the parameter out.
PARAMETERS: dict[str, Callable[[], Json]] = {
    **dict.fromkeys(["local", "current", "watch", "incoming", "force", "relay", "stay", "queues"], flag),
    **dict.fromkeys(["key", "routingKey"], key),
    **dict.fromkeys(["limit", "count", "max", "maxBodyBytes", "offset", "term"], one_of("1", "2", "100")),
    **dict.fromkeys(["drainDeadline", "ackTimeout", "idle"], duration),
    **dict.fromkeys(["wait", "within", "delay"], one_of("1ms", "10ms")),
    "dryRun": one_of("0", "0", "1"),
    "expectedVersion": one_of(None, None, None, "0", "1"),
    "setBy": one_of("client"),
    **dict.fromkeys(["allowUnroutable", "history", "cutHistory"], flag),
    "yes": one_of("0", "1", "1"),
    "review": one_of(None, None, None, None, "0", "1"),
    "priority": one_of("0", "7", "31"),
    "for": duration,
    "amqpSince": one_of(None),
    "header": one_of("a=b"),
    "matches": one_of("t.xt"),
    "search": one_of("o", "LOST"),
    "sort": one_of("name", "-depth", "health", "oldest"),
    "verbose": one_of("1"),
    "ttl": one_of("1h"),
    "want": one_of("accepted", "stored:written", "stored:flushed", "replicated:2", "replicated:3:flushed"),
}

# Valid values by the name of a field.
FIELDS: dict[str, Callable[[], Json]] = {
    **dict.fromkeys(["drainDeadline", "ackTimeout", "ttl", "window", "backoff"], duration),
    **dict.fromkeys(["messages", "bytes", "messageBytes", "keys", "maxAttempts"], one_of(0, 1000)),
    **dict.fromkeys(["nodes", "createdBy", "tokens"], list),
    **dict.fromkeys(["publish", "consume", "admin"], one_of([], ["a*", "b"])),
    "replicas": one_of(1, 1, 3),
    "preferredLeader": one_of("n1"),
    "pool": one_of("", "", "shared"),
    "pools": one_of([], ["shared"]),
    "deadLetterQueue": one_of("dead"),
    "fingerprint": fingerprint,
    "role": one_of("client", "client", "viewer"),
    "key": key,
    "routingKey": key,
    "priority": one_of(0, 7, 31),
    "delay": one_of("1ms"),
    "headers": one_of({}, {"trace-id": "1"}),
    "headersBase64": one_of({"binary": "/w=="}),
    "idempotencyKey": one_of("k1", "k2"),
}


def mostly_valid(value: Json) -> Json:
    """Give most fields of a generated object valid values."""
    if not isinstance(value, dict):
        return value
    return {
        name: FIELDS[name]() if name in FIELDS and rng.random() < 0.95 else mostly_valid(inner)
        for name, inner in value.items()
    }


def publish(name: str) -> None:
    messages = [{"body": "text", "headers": {"a": "b"}}, {"bodyBase64": "/w==", "ttl": "1h"}]
    admin("POST", path_of("queues", name) + "/messages/batch", {"messages": messages}, producer=new_name(), seq="1")


def receipts(name: str) -> list[str]:
    publish(name)
    answer = admin("POST", path_of("queues", name) + "/messages/receive", max="2", wait="50ms")
    return [message["receipt"] for message in answer.get("messages", [])]


def settlement(receipt: str) -> Json:
    verb = rng.choice(["accept", "release", "reject", "withdraw", "extend"])
    return {"receipt": receipt, "verb": verb} | ({"ackTimeout": "1s"} if verb == "extend" else {})


def resource_body(case: Case, kind: str, name: str) -> Json:
    spec = mostly_valid(case.body.get("spec", {}))
    if kind in ("connectors", "nodes", "issuers", "queuedefaults", "quotas", "definitions"):  # related fields
        spec = valid_spec(kind) | dict(rng.sample(sorted(spec.items()), min(len(spec), rng.choice([0, 0, 1]))))
    if case.path.endswith("/replace"):
        return {"spec": spec}
    if kind == "clients":
        spec.setdefault("fingerprint", fingerprint())
    return {field: case.body[field] for field in case.body.keys() - {"kind"}} | {
        "metadata": {"name": name},
        "spec": spec,
    }


def binding(generated: Json) -> Json:
    target = {"queue": queue()} if rng.random() < 0.7 else {"exchange": rng.choice(NAMES["exchanges"])}
    return {field: value for field, value in mostly_valid(generated).items() if field in ("key", "createdBy")} | target


def batch_message(generated: Json, kind: str) -> Json:
    unwanted = ["body", "bodyBase64"] + (["routingKey"] if kind == "queues" else [])
    message = {field: value for field, value in mostly_valid(generated).items() if field not in unwanted}
    return message | rng.choice([{"body": "text"}, {"bodyBase64": base64.b64encode(rng.randbytes(9)).decode()}])


def valid_body(case: Case, kind: str, name: str) -> Json:
    """Return a body that is near the generated one, and is likely to be accepted."""
    body = case.body
    match case.path.rsplit("/", 1)[-1]:
        case "key-window":
            return {"routingKeys": [key(), *body["routingKeys"][:1]]}
        case "bindings" | "unbind":
            return body | {"bindings": [binding(b) for b in body["bindings"][:3] or [{}]]}
        case "batch":
            return body | {"messages": [batch_message(m, kind) for m in body["messages"][:3] or [{}]]}
        case "settle":
            return {"settlements": [settlement(receipt) for receipt in receipts(name)]}
        case "describe":
            return {"version": rng.randrange(4), "groups": rng.sample(GROUPS, 2) + body.get("groups", [])}
        case "transfer-leader":
            return {"group": rng.choice(GROUPS), "to": rng.choice(NAMES["nodes"])}
        case "{reader}" if "lease" in body and case.method == "POST":
            return {"lease": "hooks"} | ({"release": True} if body.get("release") else {"cursor": "c0-0-0"})
        case "close-reader":
            admin("POST", path_of("queues", name) + "/readers/leased", {"lease": new_name(), "cursor": "c0-0-0"})
            return {"name": "leased"}
        case "{reader}":
            return {"cursor": "c0-0-0"} | ({"expected": "none"} if "expected" in body else {})
        case "remove" | "move" if kind == "queues":
            publish(name)
            offsets = admin("GET", path_of("queues", name) + "/search", count="2").get("offsets") or [0]
            return {"offsets": offsets, "skipGone": True, "skipHeld": True}
        case "close-consumer":
            receipts(name)
            holders = admin("GET", path_of("queues", name) + "/backlog").get("holders", [])
            return {"holder": holders[0]["subscription"] if holders else "absent"}
        case "close":
            return {"name": SETUP["connection"]}
        case "revocations":
            return {"items": [{"name": new_name(), "secret": fingerprint()}]}
        case "placement":
            return {"repairAfter": rng.choice(["1h", "off"])}
        case "recover":
            request = {"group": "queue/" + rng.choice([*LOST, "orders"])}
            return request | {"plan": admin("POST", case.path, request, dryRun="1").get("plan", "")}
    return resource_body(case, kind, name) if "spec" in body else body


def prepare_queue(case: Case, name: str) -> None:
    """Give a queue the messages, subscriptions or producers that the operation is about."""
    match case.path.rsplit("/", 1)[-1]:
        case "receive" | "purge" | "producers" | "history":
            publish(name)
        case "{reader}" if case.method == "POST":  # a lease would hinder the other requests for audit
            case.path_parameters["reader"] = new_name()
        case "{reader}":
            case.path_parameters["reader"] = "audit"
            admin("PUT", path_of("queues", name) + "/readers/audit", {"cursor": "c0-0-0"})
        case "subscriptions":
            receipts(name)
        case "move":
            case.query["to"] = queue()
        case "redrive":
            rejections = [{"receipt": receipt, "verb": "reject"} for receipt in receipts("orders")]
            admin("POST", "/v1/queues/orders/messages/settle", {"settlements": rejections})
    if case.method == "DELETE" and case.path.endswith(("/subscriptions", "/producers")) and "idle" not in case.query:
        users = admin("GET", case.path.format(name=quote(name, safe=""))).get("items", [])
        case.query["id"] = rng.choice(users)["id"] if users else "absent"


def destroys(case: Case) -> bool:
    if case.path.endswith("{name}"):
        return case.operation.method.upper() in ("PUT", "DELETE")
    return case.path.startswith("/v1/nodes/") and case.path.endswith(("/remove", "/replace"))


def choose_name(case: Case, kind: str) -> str:
    """Return the name for the path. Only a dry run may destroy a resource that other requests need."""
    given = unquote(str(case.path_parameters["name"]))
    waits = re.search("messages|history|readers", case.path)  # for a leader, which a lost queue never gets
    names = NAMES[kind] + (LOST[:1] if kind == "queues" and case.method == "GET" and not waits else [])
    name = rng.choice(names) if rng.random() < 0.9 else given
    if destroys(case) and name in NAMES[kind] + LOST and case.query.get("dryRun") != "1":
        return new_name() if case.method == "PUT" and rng.random() < 0.5 else make(kind)
    return name


def texts(value: Json) -> Sequence[str]:
    """Return the values that a generated parameter has in the query."""
    return [str(item) for item in value] if isinstance(value, list | dict) else [str(value)]


def limit_waits(case: Case, kind: str) -> None:
    """Shorten a wait for messages, and give a watch an event. schemathesis leaves a stream after its first event."""
    for name in ("wait", "within"):
        if any(re.fullmatch(r"[+\d.].*[smhd]", text) for text in texts(case.query.get(name))):
            case.query[name] = "10ms"
    if case.method == "GET" and "1" in texts(case.query.get("watch")):
        case.query["resourceVersion"] = str(admin("GET", "/v1/members")["resourceVersion"])
        make(kind)


def confine(case: Case, kind: str) -> None:
    """Keep the nodes from dialling an address or opening a file that is not the test's."""
    spec = case.body.get("spec") if isinstance(case.body, dict) else None
    if not isinstance(spec, dict):
        return
    for field in ("address", "admin") if kind == "nodes" else ():
        if isinstance(spec.get(field), str) and spec[field]:
            spec[field] = SETUP["silent"]
    if kind == "issuers" and isinstance(spec.get("url"), str) and spec["url"]:
        spec["url"] = silent_url()
    if kind == "connectors" and spec.get("protocol") == "file" and isinstance(spec.get("address"), str):
        spec["address"] = "lines"


def choose_role(case: Case) -> str:
    """Use the admin until an operation has succeeded, then each other role once, and then any."""
    if (case.method, case.path) not in since_success:
        return "admin"
    n = next(since_success[case.method, case.path])
    return ROLES[n] if n < len(ROLES) else rng.choices(ROLES, [2, 1, 1, 16])[0]


def kind_of(case: Case) -> str:
    return next((part for part in case.path.split("/") if part in NAMES), "")


@schemathesis.hook
def before_load_schema(context: HookContext, raw_schema: Json) -> None:
    """Make an undescribed key a failure. The description allows them, because a later release may add some."""
    for schema in raw_schema["components"]["schemas"].values():
        schema.setdefault("additionalProperties", False)


@schemathesis.hook
def before_call(context: HookContext, case: Case, kwargs: dict[str, Any]) -> None:
    kind, name = kind_of(case), new_name()
    case.headers["Authorization"] = "Bearer " + SETUP["tokens"].get(choose_role(case), "weida_unknown")
    if case.path in ("/livez", "/readyz"):
        case.headers["Accept"] = rng.choice(["application/json", "text/plain"])
    improve = case.meta is not None and case.meta.generation.mode.is_positive
    improve = improve and (rng.random() < 0.8 or (case.method, case.path) not in since_success)
    if improve:
        query = {name: PARAMETERS[name]() for name in case.query if name in PARAMETERS}
        if "producer" in case.query:
            query |= {"producer": new_name(), "seq": "1"}
        case.query = {name: value for name, value in query.items() if value is not None}
        if "Idempotency-Key" in case.headers:
            case.headers["Idempotency-Key"] = FIELDS["idempotencyKey"]()
    if "name" in case.path_parameters:
        name = choose_name(case, kind)
        case.path_parameters["name"] = quote(name, safe="")
    if improve and kind == "queues":
        prepare_queue(case, name)
    if improve and isinstance(case.body, dict):
        case.body = valid_body(case, kind, name)
    if improve and kind == "exchanges" and "/messages" in case.path and (case.method, case.path) not in since_success:
        case.path_parameters["name"] = "empty"  # the other exchanges lead to a queue that may be full
        case.query = {"allowUnroutable": "1"}
    limit_waits(case, kind)
    confine(case, kind)


@schemathesis.hook
def after_call(context: HookContext, case: Case, response: Response) -> None:
    """Record the status, and undo what would hinder later requests."""
    with open(SETUP["log"], "a") as log:
        print(response.status_code, case.method, case.path, file=log)
    if response.status_code < 300:
        since_success.setdefault((case.method, case.path), itertools.count())
    if response.status_code == 201:
        made.append((kind_of(case), response.json()["metadata"]["name"]))
    elif response.status_code == 200 and case.method == "POST" and case.path == "/v1/nodes":
        made.append(("nodes", response.json()["node"]["metadata"]["name"]))
    elif response.status_code == 200 and case.path.endswith("/drain"):
        admin("POST", path_of("nodes", response.json()["node"]["metadata"]["name"]) + "/undrain")
    elif response.status_code == 200 and case.path.endswith("/pause"):
        admin("POST", path_of("queues", response.json()["queue"]) + "/resume")
    while made:
        kind, name = made.pop()
        if kind != "nodes":
            admin("DELETE", path_of(kind, name), yes="1", **({"drainDeadline": "0s"} if kind == "queues" else {}))
        elif name not in NAMES["nodes"]:
            admin("POST", path_of(kind, name) + "/remove")
