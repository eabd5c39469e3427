package brokertest_test

import (
	"os"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/brokertest"
	"weida/broker/client"
	"weida/broker/control"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantNoFiles(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is left: %v", left, err)
	}
}

func TestEveryWayToConnect(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Cleanup(func() { wantNoFiles(t, dir) })
	b, other := brokertest.Start(t, "orders", "invoices"), brokertest.Start(t)
	must(t, b.Node.MakeQueue(t.Context(), "later", control.QueueSpec{}))
	own, err := client.Dial(t.Context(), b.Options)
	must(t, err)
	defer own.Close()
	conn, err := amqp091.Dial(b.AMQPURL) // it stays open with its unacknowledged messages
	must(t, err)
	ch, err := conn.Channel()
	must(t, err)
	_, err = ch.QueueDeclare("declared", true, false, false, false, nil)
	must(t, err)
	for _, queue := range []string{"orders", "invoices", "later", "declared"} {
		_, err := own.Publish(t.Context(), queue, []byte(queue))
		must(t, err)
		if d, _, err := ch.Get(queue, false); string(d.Body) != queue {
			t.Errorf("%s has %q: %v", queue, d.Body, err)
		}
	}
	if _, err := other.Publish(t.Context(), "orders", nil); err == nil {
		t.Error("two brokers share a queue")
	}
}

func TestFailedStartLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	if _, err := brokertest.Open(t.Context(), "a\nb"); err == nil || !strings.Contains(err.Error(), `queue "a\nb"`) {
		t.Errorf("got %v", err)
	}
	wantNoFiles(t, dir)
}
