import logging

import oslo_messaging as messaging
from oslo_config import cfg
from traffic import URL, handled, keep_sending


class Endpoint:
    def info(self, ctx, publisher, event, payload, metadata):
        handled(payload["number"])


logging.basicConfig()
cfg.CONF([], default_config_files=[], default_config_dirs=[])
transport = messaging.get_notification_transport(cfg.CONF, URL.replace("amqp:", "rabbit:", 1))
cfg.CONF.set_override("amqp_durable_queues", True, "oslo_messaging_rabbit")
messaging.get_notification_listener(transport, [messaging.Target(topic="traffic")], [Endpoint()]).start()
# A notifier hides its errors. By default it repeats a send until that is confirmed.
notifier = messaging.Notifier(transport, "p", driver="messagingv2", topics=["traffic"])
keep_sending(lambda number: notifier.info({}, "number", {"number": number}))
