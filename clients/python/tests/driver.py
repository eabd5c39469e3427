"""Runs the commands of fuzz/testbed/driver on the client. The argument is one of its forms."""

import sys

if sys.argv[1] == "gevent":
    import gevent.fileobject
    import gevent.monkey

    gevent.monkey.patch_all()

import asyncio
import base64
import contextlib
import inspect
import itertools
import json
import logging
import multiprocessing
import os
import queue
import threading
import time
import traceback
import warnings
from concurrent.futures import Future, ThreadPoolExecutor

import weida

FORM = sys.argv[1]
BLOCKING = FORM != "asyncio"
NAMES = {
    "from": "start",
    "caFile": "ca_file",
    "routingKey": "routing_key",
    "allowUnroutable": "allow_unroutable",
    "ackTimeoutMs": "ack_timeout",
    "extendLimitMs": "extend_limit",
    **{name + "Ms": name for name in ("delay", "ttl", "within", "timeout")},
}

clients, readers, stops, verdicts = {}, {}, {}, {}
job_numbers = itertools.count(1)
printing = threading.Lock()
# A child process closes sys.stdin and flushes sys.stdout, whose locks another thread may have held at the fork.
commands = gevent.fileobject.FileObjectPosix(0, "rb") if FORM == "gevent" else os.fdopen(0, "rb", closefd=False)
events = os.fdopen(1, "w", closefd=False)


def emit(**event):
    with printing:
        print(json.dumps(event), file=events, flush=True)


def use_children() -> None:
    """A pool ends its children with SIGTERM."""
    with multiprocessing.get_context("fork").Pool(1) as pool:
        pool.apply_async(time.sleep, [3600])


def arguments(options):
    return {NAMES.get(name, name): value / 1000 if name.endswith("Ms") else value for name, value in options.items()}


def to_message(fields):
    body = base64.b64decode(fields.pop("bytes")) if "bytes" in fields else fields.pop("text", fields.pop("json", None))
    binary = {name: base64.b64decode(value) for name, value in fields.pop("binaryHeaders", {}).items()}
    return {"body": body, "headers": fields.pop("headers", {}) | binary, **arguments(fields)}


def describe(result):
    if result is StopIteration:
        return {"ended": True}
    if isinstance(result, weida.Record):
        return {"offset": result.offset, "body": base64.b64encode(result.body).decode()}
    if isinstance(result, list):
        return {"results": [describe(item) for item in result]}
    described = {name: getattr(result, name, None) for name in ("offset", "key", "repeat", "code", "queue", "outcome")}
    described["evidence"] = str(getattr(result, "evidence", None) or "")
    described["copies"] = [describe(copy) for copy in getattr(result, "copies", ())]
    if isinstance(result, Exception):
        described["error"] = "Argument" if isinstance(result, TypeError | ValueError) else type(result).__name__
        described["detail"] = "".join(traceback.format_exception(result))
        described |= describe(list(getattr(result, "results", [])))
    return described


def announce(work, job):
    """Reports a job, and returns the future of its verdict."""
    number = next(job_numbers)
    verdicts[number] = verdict = Future()
    headers = {name: value.encode(errors="surrogateescape") for name, value in job.headers.items()}
    fields = {
        "body": base64.b64encode(job.body).decode(),
        "json": job.json() if job.headers.get("content-type") == "application/json" else None,
        "headers": {name: base64.b64encode(value).decode() for name, value in headers.items()},
        "priority": job.priority,
        "group": job.group,
        "exchange": job.exchange,
        "routingKey": job.routing_key,
    }
    emit(id=work, job={"number": number, "offset": job.offset, "attempt": job.attempt, **fields})
    return verdict


def conclude(verdict):
    errors = {"fail": RuntimeError("the handler fails"), "reject": weida.Reject(), "retry": weida.RetryAfter(3600)}
    if verdict in errors:
        raise errors[verdict]


def start(command):
    """Returns the result of a command, or a coroutine for it."""
    client, name = clients.get(command.get("client")), command.get("queue", "")
    options = arguments(command.get("options", {}))
    messages = [to_message(fields) for fields in command.get("messages", [])]

    def handle(job):
        if FORM == "forking":
            use_children()
        conclude(announce(command["id"], job).result())

    async def handle_async(job):
        conclude(await asyncio.shield(asyncio.wrap_future(announce(command["id"], job))))

    async def read_async() -> None:
        readers[command["id"]] = await client.read(name, stop=stops[command["id"]], **options)

    match command["op"]:
        case "connect":
            clients[command["id"]] = (weida.Client if BLOCKING else weida.AsyncClient)(command["target"], **options)
        case "publish" if command.get("exchange"):
            return client.publish_to_exchange(name, **messages[0], **options)
        case "publish":
            return client.publish(name, **messages[0], **options)
        case "batch":
            publish = client.publish_batch_to_exchange if command.get("exchange") else client.publish_batch
            return publish(name, [weida.Message(**message) for message in messages], **options)
        case "work":
            return client.work(name, handle if BLOCKING else handle_async, stop=stops.get(command["id"]), **options)
        case "read" if BLOCKING:
            readers[command["id"]] = client.read(name, stop=stops[command["id"]], **options)
        case "read":
            return read_async()
        case "next":
            return (next if BLOCKING else anext)(readers[command["number"]], StopIteration)
        case "store":
            return readers[command["number"]].store()
        case "close":
            return client.close() if BLOCKING else client.aclose()
    return None


def run(command):
    try:
        result = start(command)
    except Exception as error:
        result = error
    with contextlib.suppress(RuntimeError):
        result = AssertionError(f"the blocking client runs {asyncio.get_running_loop()}")  # Django would refuse queries
    emit(id=command["id"], result=describe(result))


async def run_async(command):
    try:
        result = start(command)
        if inspect.isawaitable(result):
            result = await result
    except Exception as error:
        result = error
    emit(id=command["id"], result=describe(result))


def read(dispatch):
    for line in commands:
        command = json.loads(line)
        if command["op"] == "finish":
            verdicts.pop(command["number"]).set_result(command["verdict"])
        elif command["op"] == "stop":
            stops[command["number"]].set()
        elif command["op"] in ("work", "read") and not command.get("signals"):
            stops[command["id"]] = threading.Event()
        dispatch(command)


def main():
    for_main_thread = queue.SimpleQueue()

    def dispatch(command):
        if command.get("signals"):
            for_main_thread.put(command)
        else:
            threading.Thread(target=run, args=[command], daemon=True).start()

    threading.Thread(target=lambda: (read(dispatch), for_main_thread.put(None)), daemon=True).start()
    for command in iter(for_main_thread.get, None):
        run(command)


async def main_async():
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))  # the next line fills it, as busy handlers would
    await asyncio.to_thread(read, lambda command: asyncio.run_coroutine_threadsafe(run_async(command), loop))


warnings.filterwarnings("ignore", "This process .* is multi-threaded")
logging.basicConfig(level=logging.INFO)
logging.getLogger("weida").setLevel(logging.DEBUG)
if BLOCKING:
    main()
else:
    asyncio.run(main_async())
