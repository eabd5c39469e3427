//go:build system

package interop

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	jsdriver "weida/broker/connector/jetstream"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// instanceWindow is the size of an instance's pull requests.
const instanceWindow = 2

// openInstance connects the driver as the source "shared" does on one node.
func (r *rig) openInstance(j *jetStream, stream string) driver.Source {
	r.t.Helper()
	remote, err := jsdriver.Driver{}.Parse(driver.Spec{
		Source: true, Address: "nats://" + j.Addr(), Policy: map[string]string{"stream": stream, "subject": j.Key(stream)},
	})
	r.must(err)
	s, err := remote.OpenSource(r.ctx, driver.Options{
		Name: "shared", Credentials: driver.Credentials{User: user, Password: password},
		Window: instanceWindow, Evidence: wire.Stored(wire.Flushed),
		Stored: func(context.Context, string) (driver.Progress, error) { return driver.Progress{}, nil },
		Recall: func(context.Context, string, string) (bool, bool, error) { return false, false, nil },
	})
	r.must(err)
	r.t.Cleanup(func() { _ = s.Close() }) // it has no errors
	return s
}

// receive returns the next n messages of a source, or those before its error.
func (r *rig) receive(s driver.Source, n int) (list []driver.Received, err error) {
	r.t.Helper()
	r.step("receive", func(ctx context.Context) error {
		for len(list) < n && err == nil {
			var batch []driver.Received
			batch, err = s.Receive(ctx)
			list = append(list, batch...)
		}
		return ctx.Err()
	})
	return list, err
}

// A second instance of a source resets the consumer, and takes as many deliveries as the first has had. The next
// delivery to the first then has the expected number. An exchange would count the messages before it as stored.
func TestJetStreamSourceSkipsNothingThatAnotherInstanceTook(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j := newJetStream(t)
	for name, stride := range map[string]int{"all messages": 1, "every third message": 3} {
		t.Run(name, func(t *testing.T) {
			r, stream := &rig{t: t, ctx: t.Context()}, uniqueName("stream")
			r.step("create the stream", func(ctx context.Context) error { return j.Create(ctx, stream) })
			list := numbered(0, 10*stride)
			for i := range list {
				if i%stride != 0 {
					list[i].Key = stream + ".other"
				}
			}
			r.step("feed", func(ctx context.Context) error { return j.Publish(ctx, stream, list) })
			expect := func(got []driver.Received, from, n int) {
				t.Helper()
				var have, want []uint64
				for _, m := range got {
					have = append(have, m.Position)
				}
				for i := range n {
					want = append(want, uint64((from+i)*stride+1))
				}
				if !slices.Equal(have, want) {
					t.Fatalf("the source has handed over %v, want %v", have, want)
				}
			}
			// start returns an instance that has handed over one batch, and whose request for the next is complete.
			start := func(from int) (driver.Source, []driver.Received) {
				s := r.openInstance(j, stream)
				got, err := r.receive(s, instanceWindow)
				r.must(err)
				expect(got, from, instanceWindow)
				r.askJetStream(j, "wait for the second batch", func(ctx context.Context, api jetstream.JetStream) error {
					c, err := api.Consumer(ctx, stream, "shared")
					if err == nil && c.CachedInfo().Delivered.Consumer != 2*instanceWindow {
						err = fmt.Errorf("%+v", c.CachedInfo().Delivered)
					}
					return err
				})
				return s, got
			}

			first, got := start(0)
			r.must(first.Acknowledge(r.ctx, got))
			r.askJetStream(j, "wait for the acknowledgements", func(ctx context.Context, api jetstream.JetStream) error {
				c, err := api.Consumer(ctx, stream, "shared")
				if err == nil && c.CachedInfo().AckFloor.Consumer != instanceWindow {
					err = fmt.Errorf("%+v", c.CachedInfo().AckFloor)
				}
				return err
			})
			start(2)
			got, err := r.receive(first, instanceWindow+1)
			if expect(got, 2, instanceWindow); err == nil {
				t.Fatal("the first instance goes on")
			}

			// The gaps that the filter leaves end no connection.
			got, err = r.receive(r.openInstance(j, stream), 8)
			r.must(err)
			expect(got, 2, 8)
		})
	}
}
