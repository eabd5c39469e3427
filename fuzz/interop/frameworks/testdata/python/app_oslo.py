"""OpenStack's oslo.messaging."""

import logging
import threading

import oslo_messaging as messaging
from checks import URL, WAIT, end, failed, step, until
from oslo_config import cfg

logging.basicConfig()
url, seen = URL.replace("amqp:", "rabbit:", 1), []
cfg.CONF([], default_config_files=[], default_config_dirs=[])


class Endpoint:
    def note(self, ctx, x):
        seen.append(x)
        return x

    def info(self, ctx, publisher, event, payload, metadata):
        seen.append(event)
        return messaging.NotificationResult.REQUEUE if seen.count(event) < 3 else None


transport = messaging.get_rpc_transport(cfg.CONF, url)
with step("start"):
    server = messaging.get_rpc_server(transport, messaging.Target(topic="compute", server="a"), [Endpoint()])
    threading.Thread(target=lambda: (server.start(), seen.append("up")), daemon=True).start()
    until(lambda: "up" in seen)
if failed:
    end()
client = messaging.get_rpc_client(transport, messaging.Target(topic="compute"), timeout=WAIT)
with step("20 calls"):
    assert all(client.call({}, "note", x=i) == i for i in range(20))
with step("fanout cast"):
    client.prepare(fanout=True).cast({}, "note", x="all")
    until(lambda: "all" in seen)
with step("notification with retry"):
    transport = messaging.get_notification_transport(cfg.CONF, url)
    targets = [messaging.Target(topic="notifications")]
    messaging.get_notification_listener(transport, targets, [Endpoint()], allow_requeue=True).start()
    messaging.Notifier(transport, "p", driver="messagingv2", topics=["notifications"]).info({}, "made", {})
    until(lambda: seen.count("made") == 3)
end()
