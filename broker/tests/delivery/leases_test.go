//go:build full

package delivery_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"weida/broker/access"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func hasWireCode(err error, code wire.Code) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == code
}

// actingAs returns a node's own client, which acts as a key.
func actingAs(r *rig.Cluster, node int, key endpoint.Fingerprint) *client.Client {
	r.T.Helper()
	c, err := rig.PartsOf(r.Nodes[node]).DialAs(r.Ctx, key)
	r.Check(err)
	r.T.Cleanup(c.Close)
	return c
}

// leaseOne receives one message for an hour, and reads its body.
func leaseOne(ctx context.Context, c *client.Client, name string) (*client.Delivery, []byte, error) {
	for d, err := range c.Receive(ctx, name, client.ReceiveOptions{Wait: 5 * time.Minute, AckTimeout: time.Hour}) {
		if err != nil {
			return nil, nil, err
		}
		body, err := io.ReadAll(d.Body())
		return d, body, err
	}
	return nil, nil, errors.New("no message")
}

// A node acts as a client, with its permissions and identity, on a queue that another node serves.
func TestLeasesThroughOtherNodes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("jobs", rig.On("n2"))
		r.SetClient("worker", "worker", &control.ClientSpec{Consume: []string{"jobs"}})
		key := r.Identity("worker").Fingerprint()
		worker, loopback := actingAs(r, 0, key), actingAs(r, 2, access.LoopbackKey)
		polls := func(n uint64) {
			r.Until("the polls are counted", func() bool {
				live, _ := r.Nodes[1].Live(r.Nodes[1].Registry().Queues[0].Metadata.UID)
				return uint64(live.Consumers) == n
			})
		}

		// A forwarded poll ends with its client, so it takes no message.
		ctx, leave := context.WithCancel(r.Ctx)
		left := make(chan error)
		go func() { _, _, err := leaseOne(ctx, worker, "jobs"); left <- err }()
		polls(1)
		leave()
		if err := <-left; !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		polls(0)

		m := client.Message{
			Bytes: bytes.Repeat([]byte("large"), 300_000), Headers: wire.Headers{{Key: "k", Value: "v"}}, TTL: time.Hour,
		}
		if _, err := worker.PublishMessage(r.Ctx, "jobs", m); !rig.Denied(err) {
			t.Errorf("a publish without the permission: %v", err)
		}
		if _, err := loopback.PublishMessage(r.Ctx, "jobs", m); err != nil {
			t.Fatal(err)
		}
		d, body, err := leaseOne(r.Ctx, worker, "jobs")
		if err != nil || d.Attempt != 1 || !bytes.Equal(body, m.Bytes) || !slices.Equal(d.Headers, m.Headers) {
			t.Fatalf("%+v with %d bytes: %v", d, len(body), err)
		}
		accept := []client.Settlement{{Receipt: d.Receipt(), Verb: wire.Accept}}
		if codes, err := loopback.Settle(r.Ctx, "jobs", accept); err != nil || codes[0] != wire.StaleSettle {
			t.Errorf("another identity settled with %v, %v", codes, err)
		}
		if codes, err := r.ClientAs("worker", 2, false).Settle(r.Ctx, "jobs", accept); err != nil || codes[0] != wire.OK {
			t.Errorf("the client itself settled with %v, %v", codes, err)
		}

		// Only the mover has the mover's ids, and only a node acts for another key.
		o := client.ProducerOptions{ID: queue.MoverID(1 << 40), Want: rig.Flushed}
		if _, err := loopback.Producer(r.Ctx, "jobs", o); !rig.Denied(err) {
			t.Errorf("a mover's id on the loopback port: %v", err)
		}
		if p, err := actingAs(r, 0, access.MoverKey).Producer(r.Ctx, "jobs", o); err != nil || p.Close(r.Ctx) != nil {
			t.Errorf("the mover: %v", err)
		}
		if _, err := actingAs(r, 0, endpoint.Fingerprint{1}).Publish(r.Ctx, "jobs", nil); !rig.Denied(err) {
			t.Errorf("an unknown key: %v", err)
		}
		other := r.ClientOptions(1)
		other.OnBehalfOf = access.LoopbackKey
		if _, err := r.Dial(other).Publish(r.Ctx, "jobs", nil); !rig.Denied(err) {
			t.Errorf("a client that names another key: %v", err)
		}
	})
}

// A waiting receive and an idle consumer without a subscription follow the leader, and a lease outlasts the change.
func TestReceiversFollowTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.LedBy("jobs", 0)
		c := r.Client()
		publish := func() {
			p := r.Producer(c, "jobs", client.ProducerOptions{ID: "p", Want: rig.Flushed, Patience: inprocess.Timeout})
			if res, err := p.Publish(r.Ctx, client.Message{}); err != nil || res.Outcome != client.OK || p.Close(r.Ctx) != nil {
				t.Fatalf("%+v, %v", res, err)
			}
		}
		publish()
		held, _, err := leaseOne(r.Ctx, c, "jobs")
		r.Check(err)
		k := r.Consumer(c, "jobs", client.ConsumerOptions{Limit: 1})
		defer k.Close()
		polled := make(chan error, 1)
		go func() { _, _, err := leaseOne(r.Ctx, c, "jobs"); polled <- err }()
		r.LedBy("jobs", 1)
		publish()
		publish()
		r.Check(<-polled)
		for d, err := range k.Deliveries(r.Ctx) {
			if err != nil || d.Offset == held.Offset {
				t.Errorf("%+v, %v", d, err)
			}
		}
		// An extension can be repeated if the leader changes once more.
		r.Until("the lease is extended", func() bool {
			err = held.Extend(r.Ctx, time.Hour)
			return err == nil || hasWireCode(err, wire.StaleSettle)
		})
		if err != nil {
			t.Error(err)
		}
	})
}
