// Package amqpclients tests the AMQP 0-9-1 listener with the clients that applications use: amqp091-go, pika, Celery,
// amqplib, the Java client and Spring AMQP.
//
// TestWeida and TestRabbitMQ run the same checks. The second shows that the checks are right. Both are long tests, and
// need the clients that `.ci/install brokers` installs at the versions that testdata names.
package amqpclients
