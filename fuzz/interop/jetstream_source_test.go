//go:build system

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// queued waits until a flow's queue has at least n messages, and returns them all.
func (f *flow) queued(n int) (list []message) {
	f.t.Helper()
	var next uint64
	f.within("the queue has all messages", func() error {
		err := f.peek(f.spec.Queue, &next, func(m message) { list = append(list, m) })
		if err == nil && len(list) < n {
			err = fmt.Errorf("%d of %d messages", len(list), n)
		}
		return f.explain(err)
	})
	return list
}

// inOrder waits until a flow's queue has exactly the messages numbered below n, in order.
func (f *flow) inOrder(n int) {
	f.t.Helper()
	for i, m := range f.queued(n) {
		if i >= n || !bytes.Equal(m.Body, numberedBody(i)) {
			f.t.Fatalf("message %d of %d is %.8q", i, n, m.Body)
		}
	}
}

// acknowledged waits until the consumers of a source's stream have nothing left.
func (f *flow) acknowledged(j *jetStream) {
	f.t.Helper()
	f.askJetStream(j, "wait for the acknowledgements", func(ctx context.Context, api jetstream.JetStream) error {
		stream, err := api.Stream(ctx, f.remote)
		if err != nil {
			return err
		}
		if info := stream.CachedInfo(); info.Config.Retention != jetstream.LimitsPolicy && info.State.Msgs > 0 {
			return fmt.Errorf("the stream has %d messages", info.State.Msgs)
		}
		list := stream.ListConsumers(ctx)
		for c := range list.Info() {
			if c.NumPending > 0 || c.NumAckPending > 0 {
				err = fmt.Errorf("%d pending, %d unacknowledged", c.NumPending, c.NumAckPending)
			}
		}
		return errors.Join(err, list.Err())
	})
}

// TestJetStreamMissedDeliveries lets another client take deliveries of the consumer, before the source starts and while
// it runs. The server would deliver those again only after the later ones.
func TestJetStreamMissedDeliveries(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, retention := range []jetstream.RetentionPolicy{
		jetstream.LimitsPolicy, jetstream.InterestPolicy, jetstream.WorkQueuePolicy,
	} {
		t.Run(retention.String(), func(t *testing.T) {
			t.Parallel()
			j, r := newJetStream(t).with(jetstream.StreamConfig{Retention: retention}), newRig(t, 1)
			f := r.newFlow(j, source)
			f.spec.Policy["consumer"] = "shared"
			f.create(control.QueueSpec{})
			r.must(j.use(r.ctx, func(api jetstream.JetStream) error {
				other, err := api.CreateConsumer(r.ctx, f.remote, jetstream.ConsumerConfig{Durable: "shared", AckWait: 2 * hang})
				r.must(err)
				take := func(n, from, to int) {
					batch, err := other.Fetch(n, jetstream.FetchMaxWait(hang))
					r.must(err)
					r.must(api.Conn().Flush())
					f.feed(numbered(from, to))
					for range n {
						if <-batch.Messages() == nil {
							t.Fatal("the other client got no message: ", batch.Error())
						}
					}
				}
				take(3, 0, 20)
				f.apply()
				f.inOrder(20)
				take(2, 20, 60)
				f.inOrder(60)
				return nil
			}))
			f.acknowledged(j)
		})
	}
}

// TestJetStreamReusedSequences replaces a server's files with older ones, as a power cut does. The server then gives
// new messages the sequences of messages that the queue has.
func TestJetStreamReusedSequences(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, c := range []struct {
		name, lost string // the directory that goes back, within the stream's
		retention  jetstream.RetentionPolicy
		fresh      int // messages that the stream gets before the source is back
		restart    bool
	}{
		{name: "stream is longer again", fresh: 30},
		{name: "consumer is ahead", lost: "msgs", fresh: 4},
		{name: "work queue", retention: jetstream.WorkQueuePolicy, fresh: 30},
		{name: "node restarts too", fresh: 4, restart: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			j, r := newJetStream(t).with(jetstream.StreamConfig{Retention: c.retention}), newRig(t, 1)
			f, server, old := r.newFlow(j, source), j.servers[0], t.TempDir()
			dir := filepath.Join(server.dir, "jetstream", "$G", "streams", f.remote, c.lost)
			f.create(control.QueueSpec{})
			f.feed(numbered(0, 10))
			f.apply()
			f.inOrder(10)
			server.end(syscall.SIGINT)
			r.must(os.CopyFS(old, os.DirFS(dir)))
			server.start()
			f.feed(numbered(10, 20))
			f.inOrder(20)

			r.writeCredential(passwordFile, wrongPassword) // keeps the source away
			server.end(syscall.SIGKILL)
			r.must(errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(old))))
			server.start()
			n := 20 + c.fresh
			f.feed(numbered(20, n))
			if c.restart {
				r.must(r.Nodes[0].Kill())
				r.must(r.Start(r.Nodes[0]))
			}
			r.writeCredential(passwordFile, password)
			if c.restart { // the source cannot know where the loss began, and may repeat messages
				f.spec.Loss = driver.LossDuplicates
				f.arrived(n)
				return
			}
			f.inOrder(n)

			// The new partition outlasts the node's memory.
			r.must(r.Nodes[0].Kill())
			f.feed(numbered(n, n+3))
			r.must(r.Start(r.Nodes[0]))
			f.inOrder(n + 3)
		})
	}
}

// The stream, and later the consumer, is deleted while the source's node is stopped.
func TestJetStreamSourceStartsAtEndOnce(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	f := r.newFlow(j, source)
	f.spec.Policy["startAt"], f.spec.Policy["consumer"] = "end", "late"
	f.create(control.QueueSpec{})
	f.feed(numbered(100, 105))
	f.apply()
	f.readyWith("")

	r.must(r.Nodes[0].Stop())
	r.askJetStream(j, "delete the stream", func(ctx context.Context, api jetstream.JetStream) error {
		return api.DeleteStream(ctx, f.remote)
	})
	f.createRemote()
	f.feed(numbered(0, 4))
	r.must(r.Start(r.Nodes[0]))
	f.inOrder(4)
	f.readyWith("was deleted and created again")

	r.must(r.Nodes[0].Stop())
	r.askJetStream(j, "delete the consumer", func(ctx context.Context, api jetstream.JetStream) error {
		return api.DeleteConsumer(ctx, f.remote, "late")
	})
	f.feed(numbered(4, 8))
	r.must(r.Start(r.Nodes[0]))
	f.stopsWith(driver.PositionLost, "startAt to begin")
	f.spec.Policy["startAt"] = "begin"
	f.apply()
	f.inOrder(8)
}

// TestJetStreamSourceSelection covers startAt, a filter, and a consumer and a stream that are deleted under a source.
func TestJetStreamSourceSelection(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	f := r.newFlow(j, source)
	f.spec.Policy["startAt"], f.spec.Policy["subject"], f.spec.Policy["consumer"] = "end", j.Key(f.remote), "picky"
	f.create(control.QueueSpec{})
	other := []message{{Key: f.remote + ".other"}}
	f.feed(numbered(100, 105))
	f.apply()
	r.askJetStream(j, "wait for the consumer", func(ctx context.Context, api jetstream.JetStream) error {
		_, err := api.Consumer(ctx, f.remote, "picky")
		return err
	})
	f.feed(slices.Concat(numbered(0, 2), other, numbered(2, 4), other))
	f.inOrder(4)

	r.askJetStream(j, "delete the consumer", func(ctx context.Context, api jetstream.JetStream) error {
		return api.DeleteConsumer(ctx, f.remote, "picky")
	})
	f.feed(numbered(4, 8))
	f.inOrder(8)

	r.askJetStream(j, "delete the stream", func(ctx context.Context, api jetstream.JetStream) error {
		return api.DeleteStream(ctx, f.remote)
	})
	f.degraded(driver.NotFound)
	f.createRemote()
	f.feed(numbered(8, 12))
	f.inOrder(12)

	// A second source would take half of the messages.
	second := r.flowBetween(j, source, uniqueName("second"), f.remote)
	second.spec.Policy["consumer"] = "picky"
	r.createQueue(second.spec.Queue, control.QueueSpec{})
	second.apply()
	second.degraded(driver.Refused)
}
