//go:build full

package clienttest_test

import (
	"bytes"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func (h *realNode) fill(c *client.Client, bodies ...[]byte) {
	p := h.Producer(c, "demo", client.ProducerOptions{Want: written})
	for _, body := range bodies {
		h.Publish(p, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
	}
}

func TestPullTakesSingleMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		c := h.Client()
		k := h.Consumer(c, "demo", client.ConsumerOptions{Manual: true, Subscription: wire.PullSubscription})
		defer k.Close()
		pull := func(body []byte, left uint64, redelivered bool) *client.Delivery {
			t.Helper()
			d, ready, err := k.Pull(t.Context())
			if err != nil || ready != left || (d == nil) != (body == nil) {
				t.Fatalf("Pull: %+v, %d, %v; want %d messages left", d, ready, err, left)
			}
			if d != nil {
				if read(t, d, body); d.Attempt != 1 || d.Redelivered() != redelivered {
					t.Fatalf("attempt %d, redelivered %v", d.Attempt, d.Redelivered())
				}
			}
			return d
		}
		pull(nil, 0, false)
		large, small := pattern(1<<20), pattern(5)
		h.fill(c, large, small)
		first, second := pull(large, 1, false), pull(small, 0, false)
		pull(nil, 0, false)
		must(t, first.Return(t.Context()))
		must(t, second.Withdraw(t.Context()))
		pull(large, 1, true)
		pull(small, 0, false)
	})
}

// A lower total returns what was fetched ahead. The messages keep their order and their attempt.
func TestAllowRaisesAndLowersCredit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		c := h.Client()
		h.fill(c, pattern(1), pattern(2), pattern(200_000), pattern(4), pattern(5))
		k := h.Consumer(c, "demo", client.ConsumerOptions{Manual: true})
		defer k.Close()
		other := h.Consumer(c, "demo", client.ConsumerOptions{Manual: true})
		defer other.Close()
		take := func(from *client.Consumer, offsets ...uint64) {
			t.Helper()
			for d := range h.Each(from.Deliveries(t.Context())) {
				if h.Body(d); d.Offset != offsets[0] || d.Redelivered() {
					t.Fatalf("got message %d, attempt %d; want %d", d.Offset, d.Attempt, offsets[0])
				}
				if offsets = offsets[1:]; len(offsets) == 0 {
					return
				}
			}
		}
		k.Allow(100)
		take(k, 0)
		k.Allow(2)
		take(k, 1)
		other.Allow(2)
		take(other, 2, 3)
		k.Allow(3)
		take(k, 4)
	})
}
