import subprocess
import sys

from celery import Celery
from traffic import URL, handled, keep_sending

app = Celery("traffic_celery", broker=URL)
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task(name="work")
def work(number):
    handled(number)


if __name__ == "__main__":
    subprocess.Popen([sys.executable, "-m", "celery", "-A", "traffic_celery", "worker", "-c2"])
    keep_sending(work.delay)
