// Package rabbit has no code. Whatever lets the clients and tools of RabbitMQ use weida belongs in this folder. The
// codec of AMQP is in wire/amqp, and the connector to a real RabbitMQ in connector/rabbitmq.
//
//   - amqp is the AMQP 0-9-1 listener: connections, channels, publishes, consumers and transactions.
//   - declare creates, compares, binds and deletes queues and exchanges in RabbitMQ's terms.
//   - rabbitspec translates virtual hosts, flags and arguments to specs.
//   - rabbitapi serves RabbitMQ's management API.
//   - definitions converts RabbitMQ's export of definitions to manifests.
package rabbit
