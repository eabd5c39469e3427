package main

import (
	"weida/broker/connector/driver"
	"weida/cmd/weida/internal/amqp"
	"weida/cmd/weida/internal/jetstream"
	"weida/cmd/weida/internal/kafka"
	"weida/cmd/weida/internal/rabbitmq"
)

// connectorDrivers are the other brokers that a node can connect to. Only this command links their client libraries.
var connectorDrivers = []driver.Driver{rabbitmq.Driver{}, amqp.Driver{}, kafka.Driver{}, jetstream.Driver{}}
