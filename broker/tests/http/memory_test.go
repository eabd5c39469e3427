//go:build full

package http_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/memory"
)

// newTinyPoolRig has one node whose pools are smaller than most messages, and the exchange x, which leads to q.
func newTinyPoolRig(t *testing.T) *rig.HTTP {
	t.Helper()
	r := rig.NewHTTP(t, 1, inprocess.AdminRole, func(c *broker.Config) { c.Memory = 256 << 10 * memory.PoolDivisor })
	r.AwaitNewestVersion()
	r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "q"})
	return r
}

func awaitEmptyPools(r *rig.HTTP) {
	r.T.Helper()
	r.Until("all memory is released", func() bool {
		m := r.Nodes[0].Counters().Memory
		return m.Incoming.Used == 0 && m.Outgoing.Used == 0
	})
}

// Producers of a queue and of an exchange are slowed down at the budget, and none is refused.
func TestProducersAtTheMemoryBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newTinyPoolRig(t)
		const each = 60
		c, options := r.Client(), client.ProducerOptions{Want: wire.Stored(wire.Written)}
		toExchange, err := c.ExchangeProducer(r.Ctx, "x", options)
		r.Check(err)
		toQueue := r.Producer(c, "q", options)
		check := func(res client.Result) {
			if res.Outcome != client.OK {
				t.Errorf("%+v: %v", res, res.Err)
			}
		}
		for i := range each {
			m := client.Message{Bytes: make([]byte, 60_000)}
			if i%20 == 19 {
				m = client.Message{Body: strings.NewReader(strings.Repeat("a", 500_000)), Length: 500_000}
			}
			r.Check(toQueue.Send(r.Ctx, m, check))
			if m.Body != nil {
				m.Body = strings.NewReader(strings.Repeat("b", 500_000))
			}
			r.Check(toExchange.Send(r.Ctx, m, check))
		}
		r.Check(errors.Join(toQueue.Close(r.Ctx), toExchange.Close(r.Ctx)))
		if m := r.Nodes[0].Counters().Memory.Incoming; m.Waits == 0 {
			t.Errorf("no producer has waited: %+v", m)
		}
		r.Consume(c, "q", 2*each)
		awaitEmptyPools(r)
	})
}

// An upload that stops halfway has the memory. A batch waits for it, and a small message does not.
func TestHTTPRequestsWaitAtTheMemoryBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newTinyPoolRig(t)
		const size = 1 << 20
		u, half := r.Keyless(0), strings.Repeat("a", size/2)
		upload := begin(u, onX, size).Send(half)
		r.Until("the upload is counted", func() bool { return r.Nodes[0].Counters().Memory.Incoming.Used >= size })
		var batch sync.WaitGroup
		batch.Go(func() {
			a, err := u.Try("POST", onX+"/batch", strings.NewReader(`{"messages":[{"body":"`+half+`"}]}`))
			if err != nil || a.Status != http.StatusOK {
				t.Errorf("the batch: %s, %v", a.Text, err)
			}
		})
		r.Until("the batch waits", func() bool { return r.Nodes[0].Counters().Memory.Incoming.Waiting == 1 })
		u.Post("/v1/queues/q/messages", "small")
		upload.Send(half).Want(http.StatusOK, wire.OK)
		batch.Wait()
		if got := u.Post("/v1/queues/q/messages/receive?max=3", "").Messages; len(got) != 3 {
			t.Errorf("%d messages were received", len(got))
		}
		awaitEmptyPools(r)
	})
}

// Uploads before it have the memory for much longer than any single one may stall. A publish waits for its turn.
func TestHTTPPublishWaitsForItsTurn(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newTinyPoolRig(t)
		const size, uploads = 1 << 20, 4
		u, half := r.Keyless(0), strings.Repeat("a", size/2)
		var slow []*rig.RawConn
		for i := range uploads {
			slow = append(slow, begin(u, onX, size))
			r.Until("the upload is counted", func() bool {
				m := r.Nodes[0].Counters().Memory.Incoming
				return m.Used >= size && m.Waiting == i
			})
		}
		for _, upload := range slow {
			time.Sleep(memory.TurnStall / 2)
			upload.Send(half).Send(half).Want(http.StatusOK, wire.OK)
		}
		awaitEmptyPools(r)
	})
}

// A client that stops reading has all the memory. It is closed only if another one needs that.
func TestStalledHTTPAnswerYieldsItsMemory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newTinyPoolRig(t)
		r.MakeQueue("s", control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 30}})
		u := r.Keyless(0)
		u.Post(rig.OnStream+"/messages", strings.Repeat("a", 8<<20))
		stall := func(method, route string) *rig.RawConn {
			c := u.Dial().Send(fmt.Sprintf("%s %s/%s HTTP/1.1\r\nHost: localhost\r\n%s: 1\r\n\r\n",
				method, rig.OnStream, route, u.Headers[0]))
			firstBytes(c)
			return c
		}
		alone := stall("GET", "history")
		time.Sleep(10 * time.Second)
		alone.Want(http.StatusOK, wire.OK)

		for route, method := range map[string]string{"history": "GET", "messages/receive": "POST"} {
			stalled := stall(method, route)
			u.Get(rig.OnStream + "/history?maxBodyBytes=300000")
			if _, err := stalled.Answer(); err == nil {
				t.Errorf("the answer of %s is complete", route)
			}
			awaitEmptyPools(r)
		}
		if a := u.Post(rig.OnStream+"/messages/receive", ""); len(a.Messages) != 1 || a.Messages[0].Attempt != 1 {
			t.Errorf("the next receive gets %s", a.Text)
		}
	})
}
