//go:build full

package http_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session/gateway"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// A sequence below the highest one gets the same refusal as any other, also from a producer that is opened for it.
func TestHTTPRefusalOfALowerSequence(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("small", control.QueueSpec{Replicas: 1, Limits: control.QueueLimits{MessageBytes: 4}})
		const target = "/v1/queues/small/messages?producer=p&seq="
		r.Keyless(0).Post(target+"5", "five")
		r.Restart(0)
		u := r.Keyless(0)
		u.Want(http.StatusRequestEntityTooLarge, wire.TooLarge, "POST", target+"3", "three")
		u.Want(http.StatusBadRequest, wire.NotOffered, "POST", target+"4&want=replicated:2", "four")
		u.Post(target+"4", "four")
	})
}

// The producers that are kept open for one caller leave it free to make other requests.
func TestHTTPCallerWithManyProducerIDs(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AddClient("shop", control.ClientSpec{Publish: []string{"q"}, Consume: []string{"q"}}, "a")
		u := r.Bearer(0, rig.TokenOf("a"))
		const senders = 16
		each := uint64(endpoint.StreamsMax/senders + 1)
		if tier.IsLong() {
			each = gateway.IdleProducersMax/senders + 1
		}
		var all sync.WaitGroup
		for s := range senders {
			all.Go(func() {
				for i := range each {
					a, err := u.Try("POST", fmt.Sprintf("%s?producer=p%d-%d&seq=1", rig.OnQ, s, i), strings.NewReader("x"))
					if err != nil || a.Status != http.StatusOK {
						t.Errorf("id %d of sender %d: %s, %v", i, s, a.Text, err)
						return
					}
				}
			})
		}
		all.Wait()
		if a := u.Post(rig.OnQ+"/receive", ""); len(a.Messages) != 1 || r.Live("q").In != senders*each {
			t.Errorf("%s, %+v", a.Text, r.Live("q"))
		}
	})
}

// A pooled connection follows its client: it neither keeps a permission or an identity, nor stays refused.
func TestHTTPPoolFollowsAChangedClient(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		may := control.ClientSpec{Publish: []string{"q"}}
		r.AddClient("shop", may, "a")
		u := r.Bearer(0, rig.TokenOf("a"))
		const target = rig.OnQ + "?producer=p&seq="
		u.Post(target+"1", "x")
		r.AddClient("shop", control.ClientSpec{Consume: []string{"q"}}, "a")
		u.Want(http.StatusForbidden, wire.NotAllowed, "POST", target+"2", "x")
		r.AddClient("shop", may, "a")
		u.Post(target+"2", "x")

		r.SetClient("shop", "shop", nil)
		u.Want(http.StatusUnauthorized, wire.NotAllowed, "POST", target+"3", "x")
		may.Tokens = []control.Token{{Name: "b", Hash: control.HashToken(rig.TokenOf("b"))}}
		r.SetClient("other", "shop", &may) // with the same key
		u = r.Bearer(0, rig.TokenOf("b"))
		u.Want(http.StatusConflict, wire.ProducerOwned, "POST", target+"3", "x")
		u.Post(rig.OnQ, "x")
		if in := r.Live("q").In; in != 3 {
			t.Errorf("%d messages were stored", in)
		}
	})
}

// Without a producer id, a request is resent only where that is safe. Each node stops in turn under such requests.
func TestHTTPOutcomesHoldWhileNodesStop(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		var mu sync.Mutex
		outcomes := make(map[string]string) // by body
		for stopped := range r.Nodes {
			var all sync.WaitGroup
			var done atomic.Bool
			var confirmed atomic.Int64
			for s := range 6 {
				u := r.Keyless(s % 3)
				all.Go(func() {
					for i := 0; !done.Load(); i++ {
						body := fmt.Sprint(stopped, "-", s, "-", i)
						a, err := u.Try("POST", rig.OnQ, strings.NewReader(body))
						mu.Lock()
						outcomes[body] = a.Outcome
						mu.Unlock()
						time.Sleep(tier.Size(t, 100*time.Millisecond, 0))
						if a.Status == http.StatusOK {
							confirmed.Add(1)
						} else if err != nil {
							return
						}
					}
				})
			}
			r.Until("messages are confirmed", func() bool { return confirmed.Load() > 20 })
			r.Stop(stopped)
			done.Store(true)
			all.Wait()
			r.Start(stopped)
		}
		copies := make(map[string]int)
		for u, from, more := r.Keyless(0), uint64(0), true; more; {
			a, err := u.Try("GET", fmt.Sprint(rig.OnQ, "?count=1000&from=", from), nil)
			if r.Check(err); a.Status == http.StatusServiceUnavailable {
				continue
			}
			for _, m := range r.Expect(a, http.StatusOK, wire.OK).Messages {
				copies[*m.Body]++
			}
			from, more = a.Next, a.More
		}
		for body, outcome := range outcomes {
			if n := copies[body]; n > 1 || outcome == "ok" && n == 0 || outcome == "refused" && n > 0 {
				t.Errorf("%s was answered %q, and is stored %d times", body, outcome, n)
			}
		}
	})
}
