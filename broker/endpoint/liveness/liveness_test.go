package liveness

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
)

type fakeConn struct {
	sent, received atomic.Uint64
	rtt            time.Duration
}

func (c *fakeConn) ConnectionStats() quic.ConnectionStats {
	return quic.ConnectionStats{PacketsSent: c.sent.Load(), PacketsReceived: c.received.Load(), SmoothedRTT: c.rtt}
}

func (c *fakeConn) answerAfter(d time.Duration) { time.AfterFunc(d, func() { c.received.Add(1) }) }

func TestSilent(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		rtt, answer    time.Duration
		probes, silent bool
	}{
		{ms, 199 * ms, true, false},
		{ms, 201 * ms, true, true},
		{100 * ms, 399 * ms, true, false},
		{100 * ms, 401 * ms, true, true},
		{ms, time.Hour, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			quiet, other := new(fakeConn), &fakeConn{rtt: c.rtt}
			other.answerAfter(c.answer)
			if got := Silent(t.Context(), func() bool { return c.probes }, quiet, other); got != c.silent {
				t.Errorf("%+v: silent is %v", c, got)
			}
		})
	}
}

// pausedConn stops its caller for a while at one of its calls, as SIGSTOP would. The answer is read soon after that.
type pausedConn struct {
	fakeConn
	callsLeft int
}

func (c *pausedConn) ConnectionStats() quic.ConnectionStats {
	if c.callsLeft--; c.callsLeft == 0 {
		time.Sleep(time.Second)
		c.answerAfter(time.Millisecond)
	}
	return c.fakeConn.ConnectionStats()
}

func TestOwnPauseIsNotSilence(t *testing.T) {
	for call := 1; call <= steps+2; call++ {
		synctest.Test(t, func(t *testing.T) {
			if Silent(t.Context(), func() bool { return true }, &pausedConn{callsLeft: call}) {
				t.Errorf("a pause at call %d counts as silence", call)
			}
		})
	}
}

func TestStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stalls := new(fakeConn), make(chan context.Context, 1)
		go func() {
			stalled, cancel := AwaitStall(t.Context(), c)
			t.Cleanup(cancel)
			stalls <- stalled
		}()
		after := func(what string, sent uint64, want int) {
			time.Sleep(time.Second)
			c.sent.Add(sent)
			if time.Sleep(time.Second); len(stalls) != want {
				t.Fatalf("%d stalls after %s", len(stalls), what)
			}
		}
		after("an acknowledgement", 1, 0)
		c.answerAfter(time.Second + 150*time.Millisecond)
		after("packets with a late answer", 10, 0)
		after("packets without an answer", 2, 1)
		stalled := <-stalls
		if stalled.Err() != nil {
			t.Fatal("the stall has ended without an answer")
		}
		c.answerAfter(time.Second)
		<-stalled.Done()
	})
}
