package httpmsg

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// This file counts requests against the node's memory budget. Each request is a holder of its own. One that has waited
// in vain is refused before it has changed anything.

const (
	// receiveMemoryWait is how long a received message waits for memory. It is short, because the start of that message
	// is in memory meanwhile, but outlasts the requests that stall.
	receiveMemoryWait = 5 * time.Second
	// shortageStall is how long one write of a response may take while others cannot go on for lack of memory.
	shortageStall = 2 * time.Second
	// shortageCheck is the time between two looks at the pool during a longer write.
	shortageCheck = 250 * time.Millisecond

	// bodyCopies is how many times a body that is read whole is in memory: as it arrived, decoded, and in its producer.
	bodyCopies = 3
	// streamCost is what the buffers of a large body take while it is passed on, in bytes.
	streamCost = 320 << 10
)

var errNoMemory = &wire.Error{Code: wire.Overloaded, Detail: "The node is at its memory budget"}

// raise waits until a request's holder has n bytes in all, and reports whether it has them.
func (x *call) raise(h *memory.Holder, n int64, patience time.Duration) bool {
	held := h.Held()
	if n <= held || held == 0 && h.TryTake(n) {
		return true
	}
	ctx, cancel := context.WithTimeout(x.Context(), patience)
	defer cancel()
	defer x.body.restartPace()
	return h.Take(ctx, n-held, held) == nil
}

// takeIncoming waits until the request may have n bytes in all for its body, or refuses it.
func (x *call) takeIncoming(n int64) error {
	held := x.incoming.Held()
	if n <= held || held == 0 && x.incoming.TryTake(n) {
		return nil
	}
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	defer x.gateway.OnStop(cancel)()
	defer x.body.restartPace()
	defer x.allowWrite() // for 100 Continue
	if memory.TakeInTurn(ctx, x.incoming, n-held, held) != nil {
		return cmp.Or(x.body.refusal(), refusedWith(errNoMemory))
	}
	return nil
}

// uploadCost returns the memory for the request's large body. An exchange holds the whole of it.
func (x *call) uploadCost() int64 {
	if x.to.Exchange && x.ContentLength <= wire.RoutedBodyMax {
		return streamCost + x.ContentLength
	}
	return streamCost
}

// answerCost returns the memory for passing on a message with n bytes of its body.
func answerCost(d *client.Delivery, n int64) int64 {
	cost := bodyCopies * n
	if n > textBodyMax {
		cost = textBodyMax + streamCost
	}
	for _, h := range d.Headers {
		cost += bodyCopies * int64(len(h.Key)+len(h.Value))
	}
	return cost
}

// writeOrYield makes one write of a response. It makes the write fail if that stalls with memory for which others wait.
func (x *call) writeOrYield(write func() error) error {
	if x.allowWrite(); x.outgoing.Held() <= memory.OwnBytes {
		return write()
	}
	var watching sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	watching.Add(1)
	stalled := time.AfterFunc(shortageStall, func() {
		defer watching.Done()
		for x.gateway.Memory().Outgoing.Starved() == 0 {
			if !wait.Sleep(ctx, shortageCheck) {
				return
			}
		}
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now()) // as in allowWrite
	})
	err := write()
	if cancel(); !stalled.Stop() {
		watching.Wait()
		if err == nil {
			x.allowWrite() // the write may have ended just in time
		}
	}
	return err
}

func (x *call) releaseMemory() {
	x.incoming.Release(x.incoming.Held())
	x.outgoing.Release(x.outgoing.Held())
}
