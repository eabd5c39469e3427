package session

import (
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// committing commits whatever is proposed until stop is called.
func (d *scriptedGroup) committing() (stop func()) {
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			if d.append() > 0 {
				d.held(d.last(), d.last(), d.last())
				d.commit(d.last())
			}
			select {
			case <-stopping:
				return
			case <-time.After(100 * time.Microsecond):
			}
		}
	}()
	return func() { close(stopping); <-stopped }
}

// A key pays for the streams of receives and settles only if they bring no new message and settle none.
func TestLeasesThatCarryMessagesAreFree(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		l := listen(t)
		l.put(5, queue.Command{Kind: queue.Publish})
		l.commit(l.last())
		defer l.committing()()
		const tokens = int(time.Second)
		account := rate.NewLimiter(1e-9, tokens) // it never refills
		throttle := l.server.throttle(l.clients[0].Fingerprint())
		throttle.mu.Lock()
		throttle.limiter = account
		throttle.mu.Unlock()
		conn := l.dial(t, 0)

		costs := func(what string, s clientStream, want time.Duration, before float64) {
			t.Helper()
			receive[*wire.Done](t, s)
			if f, err := s.in.Next(); err == nil { // the stream ends after the payment
				t.Fatalf("%s: %+v", what, f)
			}
			if got := time.Duration(before - account.Tokens()).Round(time.Microsecond); got != want {
				t.Errorf("%s costs %v, want %v", what, got, want)
			}
		}
		poll := func(what string, delivers bool, cost time.Duration) (d wire.Deliver) {
			t.Helper()
			before := account.Tokens()
			s := openStream(t, conn, &wire.OpenReceive{Queue: "demo", Count: 1, AckTimeout: wire.DurationMax})
			if receive[*wire.Opened](t, s); delivers {
				receive[*wire.Leased](t, s)
				d = *receive[*wire.Deliver](t, s)
			}
			costs(what, s, cost, before)
			return d
		}
		settle := func(what string, d wire.Deliver, verb wire.Verb, code wire.Code, cost time.Duration) {
			t.Helper()
			before := account.Tokens()
			s := openStream(t, conn, &wire.OpenLeases{Queue: "demo", Group: uint64(l.q.ID())})
			s.send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: verb})
			receive[*wire.Opened](t, s)
			if got := receive[*wire.Settled](t, s); got.Code != code || s.stream.Close() != nil {
				t.Fatalf("%s: %+v", what, got)
			}
			costs(what, s, cost, before)
		}
		first := poll("a new message", true, 0)
		poll("an empty poll", false, streamCost)
		settle("a release", first, wire.Release, wire.OK, 0)
		again := poll("a redelivery", true, streamCost+messageCost)
		settle("a stale settle", first, wire.Accept, wire.StaleSettle, streamCost+extendCost)
		settle("an accept", again, wire.Accept, wire.OK, 0)
	})
}

// A replica may stop before the bodies of an answer are read. After DONE, a client would not withdraw the leases of its
// poll, and each would cost an attempt. A peek would list sound messages as damaged.
func TestReplicaStopsBeforeABodyIsRead(t *testing.T) {
	t.Parallel()
	for _, request := range []wire.Frame{
		&wire.OpenReceive{Queue: "demo", Count: 1, AckTimeout: wire.DurationMax},
		&wire.OpenPeek{Queue: "demo", Count: 1},
	} {
		t.Run(request.Type().String(), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				l := listen(t)
				l.put(5, queue.Command{Kind: queue.Publish})
				l.commit(l.last())
				endRounds := sync.OnceFunc(l.committing())
				defer endRounds()
				l.stopsAtRead.Store(&endRounds)
				s := openStream(t, l.dial(t, 0), request)
				if isReceive(request) {
					receive[*wire.Opened](t, s)
				}
				if f := receive[*wire.ErrorFrame](t, s); f.Code != wire.LeaderChanged {
					t.Errorf("the stream ended with %+v", f)
				}
			})
		})
	}
}
