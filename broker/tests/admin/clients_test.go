//go:build full

package admin_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// nextDelivery opens a consumer on the subscription "s", and returns it with its first delivery.
func nextDelivery(r *rig.Cluster, c *client.Client, queue string) (*client.Consumer, *client.Delivery) {
	r.T.Helper()
	k := r.Consumer(c, queue, client.ConsumerOptions{Subscription: "s", Credit: 1, Patience: inprocess.Timeout})
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		return k, d
	}
	r.T.Fatal("no delivery came")
	return nil, nil
}

// endless is a body that arrives slowly, and closes begun when it is first read.
type endless struct{ begun chan struct{} }

func (e *endless) Read(b []byte) (int, error) {
	if e.begun != nil {
		close(e.begun)
		e.begun = nil
	}
	time.Sleep(10 * time.Millisecond)
	return min(len(b), 4<<10), nil
}

// Open producers, consumers and body transfers end when their permission is lost, and the client does not retry. The
// unsettled message returns to the queue. The client's other streams continue as long as its key is valid.
func TestLostPermissionEndsStreams(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		all, other := []string{"*"}, []string{"other"}
		r.MakeQueue("other", control.QueueSpec{})
		for i, change := range []struct {
			key    string
			spec   *control.ClientSpec
			single bool
		}{
			{"", &control.ClientSpec{Publish: other}, false},
			{"", &control.ClientSpec{Publish: other}, true},
			{"-rotated", &control.ClientSpec{Publish: all, Consume: all}, false},
			{"", nil, false},
			{"", nil, true},
		} {
			name := fmt.Sprint("c", i)
			r.MakeQueue(name, rig.On("n2"))
			r.SetClient(name, name, &control.ClientSpec{Publish: all, Consume: all})
			c := r.ClientAs(name, 2, change.single)
			r.PublishOne(c, name, "", make([]byte, 24<<20)) // more than the windows hold, so its delivery stays open
			k, d := nextDelivery(r, c, name)
			producers := make(map[string]*client.Producer)
			for _, queue := range []string{name, "other"} {
				p := r.Producer(c, queue, client.ProducerOptions{Want: rig.Flushed, Patience: inprocess.Timeout})
				producers[queue] = p
			}
			begun, upload := make(chan struct{}), make(chan client.Result)
			go func() {
				res, _ := producers[name].Publish(r.Ctx, client.Message{Body: &endless{begun}, Length: 1 << 30}) // res says why
				upload <- res
			}()
			<-begun

			r.SetClient(name, name+change.key, change.spec)

			if res := <-upload; res.Outcome != client.Refused || res.Err.Code != wire.NotAllowed {
				t.Errorf("%d: the upload ended with %+v, %v", i, res, res.Err)
			}
			r.AwaitLive(name, "no consumer", func(l status.Live) bool { return l.Consumers == 0 })
			if n, err := io.Copy(io.Discard, d.Body()); err == nil {
				t.Errorf("%d: all %d bytes of the open delivery arrived", i, n)
			}
			var ended error
			for _, ended = range k.Deliveries(r.Ctx) {
			}
			if !rig.Denied(ended) {
				t.Errorf("%d: the consumer ended with %v", i, ended)
			}
			if res, err := producers[name].Publish(r.Ctx, client.Message{}); res.Outcome == client.OK && err == nil {
				t.Errorf("%d: a message was stored without permission", i)
			}
			if change.spec != nil && change.key == "" {
				if res, err := producers["other"].Publish(r.Ctx, client.Message{}); err != nil || res.Outcome != client.OK {
					t.Errorf("%d: the producer that kept its permission: %+v, %v", i, res, err)
				}
			}
			if _, again := nextDelivery(r, r.Client(), name); again.Offset != d.Offset || again.Attempt != 1 {
				t.Errorf("%d: the queue delivered offset %d, attempt %d", i, again.Offset, again.Attempt)
			}
		}
	})
}

// A new client, a new permission and a new key work at once on every node. Producer ids follow the client.
func TestClientChangesApplyAtOnce(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		for i := range 6 {
			key := fmt.Sprint("key", i)
			r.SetClient("app", key, &control.ClientSpec{Publish: []string{"q"}})
			c := r.ClientAs(key, i%3, i%2 == 0)
			if seq := r.PublishOne(c, "q", "id", nil); seq != uint64(i+1) {
				t.Errorf("key %d continued the id at sequence %d", i, seq)
			}
			r.SetClient("app", key, &control.ClientSpec{Consume: []string{"q"}})
			if _, d := nextDelivery(r, c, "q"); d.Offset != 0 {
				t.Errorf("key %d continued the subscription at offset %d", i, d.Offset)
			}
		}
		r.SetClient("other", "other", &control.ClientSpec{Publish: []string{"q"}})
		for _, c := range []*client.Client{r.ClientAs("other", 0, false), r.Client()} {
			_, err := c.Producer(r.Ctx, "q", client.ProducerOptions{ID: "id", Want: rig.Flushed})
			if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.ProducerOwned {
				t.Errorf("another client took the id: %v", err)
			}
		}
	})
}

// A node that starts without a majority of the control group serves the clients that it has stored. A node that missed
// a revocation learns of it when it starts.
func TestClientsAfterRestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", rig.On("n3"))
		for _, name := range []string{"stays", "goes"} {
			r.SetClient(name, name, &control.ClientSpec{Publish: []string{"q"}})
			r.PublishOne(r.ClientAs(name, 2, false), "q", "", nil)
		}
		r.StopAll()
		r.Start(2)
		r.PublishOne(r.ClientAs("stays", 2, false), "q", "", nil)
		r.Stop(2)

		r.Start(0, 1)
		r.SetClient("goes", "", nil)
		r.Start(2)
		r.Until("the revoked key is refused", func() bool { // on a slow machine the node reaches the leader late
			c, err := r.DialAs("goes", 2, false)
			if err == nil {
				_, err = c.Producer(r.Ctx, "q", client.ProducerOptions{Want: rig.Flushed})
				c.Close()
			}
			return rig.Denied(err)
		})
	})
}

// A client is refused with a key that is malformed or in the trust list.
func TestClientsThatAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless)
		r.Until("the node has made its last entry", func() bool { return len(r.Any().Registry().Nodes) > 0 })
		for key, want := range map[string]string{
			"sha256:12":                  "is not a fingerprint",
			r.Key.Fingerprint().String(): "trust list",
		} {
			before := r.Any().Registry().Version
			res, err := r.Any().Mutate(r.Ctx, control.Mutation{
				Verb: control.Apply, Kind: control.KindClient, Name: "a", Client: &control.ClientSpec{Fingerprint: key},
			})
			if err != nil || res.Err == nil || !strings.Contains(res.Err.Message, want) || r.Any().Registry().Version != before {
				t.Errorf("%s: %v, %v, registry version %d after %d", key, res.Err, err, r.Any().Registry().Version, before)
			}
		}
	})
}
