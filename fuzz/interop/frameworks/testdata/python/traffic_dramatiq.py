import logging

import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from traffic import URL, handled, keep_sending

logging.basicConfig()
broker = RabbitmqBroker(url=URL, confirm_delivery=True)
dramatiq.set_broker(broker)


@dramatiq.actor
def work(number):
    handled(number)


dramatiq.Worker(broker).start()
keep_sending(work.send)
