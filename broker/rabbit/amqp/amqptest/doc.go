// Package amqptest tests the AMQP listener of real nodes with amqp091-go and with raw frames. It has only tests.
package amqptest
