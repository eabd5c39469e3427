"""A Nameko service and its standalone client."""

# ruff: noqa: E402 (eventlet patches the standard library before the other imports)
import eventlet

eventlet.monkey_patch()

import logging

from checks import URL, WAIT, end, step, until
from nameko.containers import ServiceContainer
from nameko.events import BROADCAST, EventDispatcher, event_handler
from nameko.rpc import RpcProxy, rpc
from nameko.standalone.rpc import ClusterRpcProxy

logging.basicConfig()
config, seen = {"AMQP_URI": URL}, []


class Shop:
    name = "shop"
    dispatch, me = EventDispatcher(), RpcProxy("shop")

    @rpc
    def invert(self, x):
        return 1 / x

    @rpc
    def nested(self, x):
        return self.me.invert(x)

    @rpc
    def tell(self, kind):
        self.dispatch(kind, kind)

    @event_handler("shop", "sold")
    @event_handler("shop", "all", handler_type=BROADCAST, reliable_delivery=False)
    def note(self, x):
        seen.append(x)

    @event_handler("shop", "flaky", requeue_on_error=True)
    def flaky(self, x):
        seen.append(x)
        assert seen.count(x) > 2


def raised(f):
    try:
        f()
    except Exception as e:
        return type(e).__name__
    return None


ServiceContainer(Shop, config).start()
with ClusterRpcProxy(config, timeout=WAIT) as cluster:
    with step("20 requests"):
        assert all(cluster.shop.nested(i) == 1 / i for i in range(1, 21))
    with step("remote error"):
        assert raised(lambda: cluster.shop.invert(0)) == "RemoteError"
    with step("unknown service"):
        assert raised(lambda: cluster.nobody.call()) == "UnknownService"
    for name, kind, n in ("event", "sold", 1), ("broadcast", "all", 1), ("retry", "flaky", 3):
        with step(name):
            cluster.shop.tell(kind)
            until(lambda kind=kind, n=n: seen.count(kind) == n)
end()
