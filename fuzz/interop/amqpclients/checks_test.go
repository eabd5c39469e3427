//go:build system

package amqpclients

import (
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestWeida(t *testing.T) {
	tier.Long(t)
	bin := buildWeida(t)
	t.Run("plain", func(t *testing.T) {
		b, _ := startWeida(t, bin, nil)
		checkClients(t, b.url("amqp"), weidaExceptions)
	})
	t.Run("TLS", func(t *testing.T) {
		b, _ := startWeida(t, bin, newAuthority(t))
		checkReconnects(t, b)
	})
}

func TestRabbitMQ(t *testing.T) {
	tier.Long(t)
	plain, secure := startRabbitMQ(t, newAuthority(t))
	t.Run("plain", func(t *testing.T) { checkClients(t, plain.url("amqp"), rabbitExceptions) })
	t.Run("TLS", func(t *testing.T) { checkReconnects(t, secure) })
}

// checkClients runs the checks that need only a URL.
func checkClients(t *testing.T, url string, exceptions map[string]exception) {
	t.Run("tutorials", func(t *testing.T) { checkTutorials(t, url) })
	t.Run("pika", func(t *testing.T) { checkScript(t, url, 14, "pika_checks.py") })
	t.Run("Celery", func(t *testing.T) { checkScript(t, url, 8, "celery_checks.py") })
	t.Run("CeleryWithConfirms", func(t *testing.T) { checkScript(t, url, 8, "celery_checks.py", "CHECK_CONFIRMS=1") })
	t.Run("amqp091", func(t *testing.T) { checkAMQP091Suite(t, url, exceptions) })
}
