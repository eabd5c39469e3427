//go:build full

package backup

import (
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// accept consumes n messages of demo, and returns their bodies.
func (c *testCluster) accept(n uint64) (bodies []string) {
	k := c.Consumer(c.client, "demo", client.ConsumerOptions{Limit: n})
	defer k.Close()
	for d := range c.Each(k.Deliveries(c.Ctx)) {
		bodies = append(bodies, string(c.Body(d)))
		c.Check(d.Accept(c.Ctx))
	}
	_, err := k.Flush(c.Ctx)
	c.Check(err)
	return bodies
}

// The highest priority is consumed before the backup, which therefore has gaps.
func TestRestoreKeepsPriorities(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		p := source.Producer(source.client, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		for _, body := range []string{"0a", "9a", "2a", "9b", "0b", "7a", "2b"} {
			headers := wire.Headers{{Key: wire.HeaderPriority, Value: body[:1]}}
			source.Publish(p, client.Message{Bytes: []byte(body), Headers: headers})
		}
		source.accept(2)
		file, _ := source.backUp(func() error { return nil })
		contents, err := archive.Verify(file)
		succeed(t, err)
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(t.Context(), contents)
		succeed(t, err)
		succeed(t, r.execute(t.Context(), steps))
		if got, want := target.accept(5), []string{"7a", "2a", "2b", "0a", "0b"}; !slices.Equal(got, want) {
			t.Fatalf("the restored queue delivers %q, want %q", got, want)
		}
	})
}
