"""oslo.messaging with fanout casts through a stream, in the restart test."""

import logging
import threading

import oslo_messaging as messaging
from oslo_config import cfg
from traffic import URL, handled, keep_sending

consuming = threading.Event()


class Endpoint:
    def note(self, ctx: object, number: int) -> None:
        handled(number)

    def probe(self, ctx: object) -> None:
        consuming.set()


logging.basicConfig()
cfg.CONF([], default_config_files=[], default_config_dirs=[])
transport = messaging.get_rpc_transport(cfg.CONF, URL.replace("amqp:", "rabbit:", 1))
# rabbit_stream_fanout needs quorum queues and a prefetch count.
for option in ("rabbit_stream_fanout", "rabbit_quorum_queue", "rabbit_transient_quorum_queue"):
    cfg.CONF.set_override(option, True, "oslo_messaging_rabbit")
cfg.CONF.set_override("rabbit_qos_prefetch_count", 1, "oslo_messaging_rabbit")
target = messaging.Target(exchange="streams", topic="agents")
messaging.get_rpc_server(transport, target(server="a"), [Endpoint()]).start()
client = messaging.get_rpc_client(transport, target(fanout=True))
# The server begins to consume in the background, at the last message.
client.cast({}, "probe")
consuming.wait()
keep_sending(lambda number: client.cast({}, "note", number=number))
