package brokertest_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
)

// A second start finds the messages of the first, and leaves the spec that the program has given its queue.
func TestEmbeddedNodeKeepsMessagesAndSpecs(t *testing.T) {
	c := broker.Config{Dir: t.TempDir(), AllowVolatileData: true}
	large := bytes.Repeat([]byte("x"), 3<<20)
	first, err := broker.Embed(t.Context(), c, "orders")
	must(t, err)
	must(t, first.Node.MakeQueue(t.Context(), "orders", control.QueueSpec{Limits: control.QueueLimits{Messages: 1}}))
	result, err := first.Publish(t.Context(), "orders", large)
	must(t, err)
	if result.Evidence.String() != "stored:flushed" {
		t.Errorf("the evidence is %v", result.Evidence)
	}
	if other, err := broker.Embed(t.Context(), c); err == nil {
		t.Errorf("a second node has opened the directory; it closes with %v", other.Close())
	}
	must(t, errors.Join(first.Close(), first.Close()))

	second, err := broker.Embed(t.Context(), c, "orders")
	must(t, err)
	defer second.Close()
	if limit := second.Node.Registry().Queues[0].Spec.Limits.Messages; limit != 1 {
		t.Errorf("the limit is %d", limit)
	}
	ctx, stop := context.WithCancel(t.Context())
	var got []byte
	err = second.Work(ctx, "orders", func(_ context.Context, job client.Job) error {
		got = job.Body
		stop()
		return nil
	})
	if !errors.Is(err, context.Canceled) || !bytes.Equal(got, large) {
		t.Errorf("the worker got %d bytes, and ended with %v", len(got), err)
	}
}

func TestEmbedRefusesBadInput(t *testing.T) {
	if _, err := broker.Embed(t.Context(), broker.Config{}); err == nil || !strings.Contains(err.Error(), "Dir") {
		t.Errorf("without a directory: %v", err)
	}
	c := broker.Config{Dir: t.TempDir(), AllowVolatileData: true}
	if _, err := broker.Embed(t.Context(), c, ""); err == nil || !strings.Contains(err.Error(), "create the queue") {
		t.Errorf("without a queue's name: %v", err)
	}
	b, err := broker.Embed(t.Context(), c) // the failed start has released the directory
	must(t, err)
	must(t, b.Close())
}
