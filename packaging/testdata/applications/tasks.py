"""A Celery application for the brokers in AMQP_URLS. As a program, it sends its argument as a task."""

import os
import ssl
import sys

from celery import Celery  # type: ignore[import-untyped]

app = Celery("tasks", broker=os.environ["AMQP_URLS"])
app.conf.broker_use_ssl = {"ca_certs": "shop/ca.pem", "cert_reqs": ssl.CERT_REQUIRED}
app.conf.broker_transport_options = {"confirm_publish": True}
app.conf.worker_redirect_stdouts = False


def report(text: str) -> None:
    print("received:", text, flush=True)


task = app.task(report, name="report", acks_late=True)

if __name__ == "__main__":
    task.delay(sys.argv[1])
