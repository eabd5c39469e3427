// Package sessiontest runs random AMQP sessions under faults, on three real nodes in virtual time. It has only tests.
package sessiontest
