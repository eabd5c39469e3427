//go:build full

package http_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func publishOne(ctx context.Context, g *gateway.Gateway, queue string, want wire.Want, body string) client.Result {
	return g.Publish(ctx, endpoint.Fingerprint{1}, &gateway.Request{
		Queue: queue, Want: want, Within: time.Minute, Seq: 1,
		Messages: []gateway.Message{{Body: []byte(body)}},
	})[0]
}

// Requests that wait for a stopped replica use one producer. A refusal, a request that gives up, and more than a window
// of requests for other evidence change nothing for them.
func TestSharingRequestsHaveTheirOwnResults(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.Start(t, 3)
		const leader, stopped = 0, 2
		spec := control.QueueSpec{Replicas: 3, Limits: control.QueueLimits{MessageBytes: 8}}
		spec.Placement.PreferredLeader = r.Nodes[leader].Fingerprint().String()
		r.MakeQueue("q", spec)
		r.Until("the first node leads", func() bool {
			_, leads := r.Nodes[leader].Live(r.Queue("q").Metadata.UID)
			return leads
		})
		r.Stop(stopped)
		g, _ := gatewayTo(t, r.ClientOptions(leader))
		all3 := wire.Want(wire.Replicated(3, wire.Flushed))
		const waiting = 20
		results := make([]client.Result, waiting)
		var requests, others sync.WaitGroup
		for i := range results {
			requests.Go(func() { results[i] = publishOne(r.Ctx, g, "q", all3, fmt.Sprint(i)) })
			r.Until("the message is stored", func() bool { return r.Live("q").In == uint64(i+1) })
		}
		res := publishOne(r.Ctx, g, "q", all3, "too large")
		if res.Outcome != client.Refused || res.Err.Code != wire.TooLarge {
			t.Errorf("a large message: %+v, %v", res, res.Err)
		}
		if n := gateway.Sharing(g); n != waiting {
			t.Errorf("%d of %d requests share a producer", n, waiting)
		}
		for range 50 {
			others.Go(func() {
				for range gateway.Window/50 + 1 {
					if res := publishOne(r.Ctx, g, "q", wire.Stored(wire.Flushed), "other"); res.Outcome != client.OK {
						t.Errorf("other evidence: %+v, %v", res, res.Err)
					}
				}
			})
		}
		others.Wait()

		leaving, leave := context.WithCancel(r.Ctx)
		before := r.Live("q").In
		others.Go(func() {
			if res := publishOne(leaving, g, "q", all3, "left"); res.Outcome != client.Indeterminate {
				t.Errorf("a request that gave up: %+v, %v", res, res.Err)
			}
		})
		r.Until("its message is stored", func() bool { return r.Live("q").In > before })
		leave()
		others.Wait()

		r.Start(stopped)
		requests.Wait()
		for i, res := range results {
			if res.Outcome != client.OK || res.Offset != uint64(i) || res.Seq != 1 || !res.Evidence.Covers(all3) {
				t.Errorf("request %d: %+v, %v", i, res, res.Err)
			}
		}
		if connections, producers := gateway.SweepAll(g); connections+producers > 0 {
			t.Errorf("%d connections and %d producers are left", connections, producers)
		}
	})
}

// Requests that arrive together each get the refusal of a missing queue, and succeed once it exists.
func TestSharingRequestsFollowTheirQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.Start(t, 1, inprocess.Seedless)
		g, _ := gatewayTo(t, r.ClientOptions())
		together := func(outcome client.Outcome, code wire.Code) {
			var requests sync.WaitGroup
			for range 20 {
				requests.Go(func() {
					res := publishOne(r.Ctx, g, "q", wire.Want{}, "x")
					if res.Outcome != outcome || res.Err != nil && res.Err.Code != code {
						t.Errorf("%+v, %v; want %s", res, res.Err, outcome)
					}
				})
			}
			requests.Wait()
		}
		for range 2 {
			together(client.Refused, wire.UnknownQueue)
			r.MakeQueue("q", control.QueueSpec{DrainDeadline: control.Duration(time.Millisecond)})
			together(client.OK, wire.OK)
			if in := r.Live("q").In; in != 20 {
				t.Errorf("%d messages were stored", in)
			}
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "q"})
			r.AwaitGone("q")
		}
	})
}
