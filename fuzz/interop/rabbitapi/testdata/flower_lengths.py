"""Runs Flower with the URLs of a broker and of its management API, and prints the queues that Flower shows."""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.request

from celery import Celery

app = Celery("flower_lengths", broker=os.environ.get("BROKER"))
app.conf.task_default_queue = "orders"  # Flower shows the application's queues if no worker runs.


def main(broker: str, api: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as s:
        port = s.getsockname()[1]
    options = ["--address=127.0.0.1", f"--port={port}", f"--broker-api={api}"]
    flower = subprocess.Popen(
        [sys.executable, "-m", "celery", "-A", "flower_lengths", "flower", *options],
        cwd=os.path.dirname(__file__),
        stdout=sys.stderr,
        env={**os.environ, "BROKER": broker, "FLOWER_UNAUTHENTICATED_API": "true"},
    )
    try:
        deadline = time.monotonic() + 120
        while not (queues := lengths(port)):
            assert time.monotonic() < deadline and flower.poll() is None, "Flower shows no queue"
            time.sleep(0.5)
        for q in queues:
            print(q["name"], q["messages_ready"], q["messages_unacknowledged"], q["consumers"])
    finally:
        flower.kill()
        flower.wait()


def lengths(port: int) -> list[dict[str, object]]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/queues/length", timeout=30) as response:
            return list(json.load(response)["active_queues"])
    except OSError:
        return []


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
