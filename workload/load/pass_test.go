package load

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeBroker answers each message after a moment, and records what it saw.
type fakeBroker struct {
	refuse error // the answer to every message
	verify error // the result of Verify
	// delay returns the time that an answer from a queue takes. It is a millisecond if delay is nil.
	delay func(queue int) time.Duration

	mu             sync.Mutex
	settled        func() // nil without consumers
	perQueue       []int64
	inFlight, most int
	verified       int64
}

func (b *fakeBroker) Close() error { return nil }

func (b *fakeBroker) Open(_ context.Context, s Spec, e Events) (Session, error) {
	if s.Consume {
		b.settled = e.Settled
	}
	return b, nil
}

func (b *fakeBroker) Send(_ context.Context, queue int, _ []byte, done func(error)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.perQueue[queue]++
	b.inFlight++
	b.most = max(b.most, b.inFlight)
	delay := time.Millisecond
	if b.delay != nil {
		delay = b.delay(queue)
	}
	time.AfterFunc(delay, func() {
		b.mu.Lock()
		b.inFlight--
		b.mu.Unlock()
		done(b.refuse)
		if b.settled != nil {
			b.settled()
		}
	})
	return nil
}

func (b *fakeBroker) Verify(_ context.Context, published int64) error {
	b.verified = published
	return b.verify
}

// TestRun checks the limit in flight, that every queue gets messages, and the count that the broker must confirm.
func TestRun(t *testing.T) {
	for _, c := range []struct {
		queues int
		spec   Spec
	}{
		{1, Spec{Bytes: 256, InFlight: 8}},
		{4, Spec{Bytes: 256, InFlight: 8, Consume: true}},
		{10, Spec{Bytes: 256, InFlight: 4}},
		{10, Spec{Bytes: streamedMin, InFlight: 4}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, marks := &fakeBroker{perQueue: make([]int64, c.queues)}, 0
			c.spec.Duration = 20 * time.Millisecond
			r, err := Run(t.Context(), b, c.queues, c.spec, func() error { marks++; return nil })
			if err != nil {
				t.Fatal(err)
			}
			var sent int64
			for _, n := range b.perQueue {
				sent += n
			}
			if b.most != c.spec.InFlight || b.inFlight != 0 || slices.Min(b.perQueue) == 0 || b.verified != sent {
				t.Errorf("%+v: %+v", c, b)
			}
			if marks != 2 || r.Messages == 0 || r.Messages >= sent || r.P99 != time.Millisecond {
				t.Errorf("%+v: %d marks, %d sent, %+v", c, marks, sent, r)
			}
		})
	}
}

// Every queue gets the same number of messages, however quickly it answers.
func TestLoadIsEven(t *testing.T) {
	for _, queues := range []int{4, 8, 24} {
		synctest.Test(t, func(t *testing.T) {
			b := &fakeBroker{perQueue: make([]int64, queues)}
			b.delay = func(queue int) time.Duration { return time.Duration(1+queue) * time.Millisecond }
			spec := Spec{Bytes: 1, InFlight: 8, Duration: time.Second}
			r, err := Run(t.Context(), b, queues, spec, func() error { return nil })
			if err != nil || slices.Max(b.perQueue)-slices.Min(b.perQueue) > 1 || math.Abs(r.Drift-1) > 0.1 {
				t.Errorf("the queues got %v, with a drift of %.2f: %v", b.perQueue, r.Drift, err)
			}
		})
	}
}

func TestDriftComparesTheHalvesOfAPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := &fakeBroker{perQueue: make([]int64, 1)}, time.Now()
		b.delay = func(int) time.Duration { return time.Millisecond << (time.Since(began) / time.Second) }
		r, err := Run(t.Context(), b, 1, Spec{Bytes: 1, InFlight: 1, Duration: 2 * time.Second}, func() error { return nil })
		if err != nil || math.Abs(r.Drift-0.5) > 0.02 {
			t.Errorf("a broker that becomes half as fast has a drift of %.2f: %v", r.Drift, err)
		}
	})
}

func TestRunFailsWithTheBroker(t *testing.T) {
	want := errors.New("the broker failed")
	for _, b := range []*fakeBroker{{refuse: want}, {verify: want}} {
		b.perQueue = make([]int64, 1)
		spec := Spec{Bytes: 1, InFlight: 1, Duration: time.Millisecond}
		if _, err := Run(t.Context(), b, 1, spec, func() error { return nil }); !errors.Is(err, want) {
			t.Errorf("got %v", err)
		}
	}
}

// An open loop sends at its rate, however long the answers take.
func TestOpenLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeBroker{perQueue: make([]int64, 4)}
		spec := Spec{Bytes: 1, Rate: 5000, Warm: 10100 * time.Microsecond, Duration: 100 * time.Millisecond}
		r, err := Run(t.Context(), b, 4, spec, func() error { return nil })
		if err != nil || r.Messages != 500 || r.P99 != time.Millisecond || b.most < 5 {
			t.Errorf("%+v, %d in flight, %v", r, b.most, err)
		}
	})
}

// blockingBroker takes no message during a stall, as a client with a full window does.
type blockingBroker struct {
	fakeBroker
	from, to time.Time
}

func (b *blockingBroker) Open(context.Context, Spec, Events) (Session, error) { return b, nil }

func (b *blockingBroker) Send(ctx context.Context, queue int, body []byte, done func(error)) error {
	if time.Now().After(b.from) {
		time.Sleep(time.Until(b.to))
	}
	return b.fakeBroker.Send(ctx, queue, body, done)
}

// A stall of a second delays a tenth of the messages of ten seconds, although only one of them was sent meanwhile.
func TestOpenLoopShowsAStall(t *testing.T) {
	for _, at := range []time.Duration{3 * time.Second, 9500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			b := &blockingBroker{from: time.Now().Add(at), to: time.Now().Add(at + time.Second)}
			b.perQueue = make([]int64, 1)
			r, err := Run(t.Context(), b, 1, Spec{Bytes: 1, Rate: 100, Duration: 10 * time.Second}, func() error { return nil })
			if err != nil || r.P50 != time.Millisecond || r.P99 < 850*time.Millisecond || r.Max < 980*time.Millisecond {
				t.Errorf("a stall at %v gives %+v: %v", at, r, err)
			}
		})
	}
}

func TestPassKeepsToItsMessages(t *testing.T) {
	for _, spec := range []Spec{{InFlight: 8}, {InFlight: 8, Consume: true}, {Rate: 8000}} {
		synctest.Test(t, func(t *testing.T) {
			b := &fakeBroker{perQueue: make([]int64, 4)}
			spec.Bytes = 1
			spec.Warm = time.Hour
			spec.Duration = time.Hour
			spec.MessagesMax = 1000
			r, err := Run(t.Context(), b, 4, spec, func() error { return nil })
			if err != nil || b.verified > 1000 || math.Abs(r.Rate()/8000-1) > 0.05 {
				t.Errorf("%+v: %d messages at %.0f a second: %v", spec, b.verified, r.Rate(), err)
			}
		})
	}
}

// The messages of all lanes are evenly spaced and interleaved.
func TestPacer(t *testing.T) {
	p := newPacer(1000, 4)
	for n := range int64(12) {
		lane, k := int(n%4), n/4
		if got := p.due(lane, k).Sub(p.began); got != time.Duration(n)*time.Millisecond {
			t.Errorf("message %d of lane %d is due at %v", k, lane, got)
		}
	}
}

// A measurement goes on after its time until it has enough messages.
func TestCountWaitsForMessages(t *testing.T) {
	var asked int64
	r, err := countUntil(t.Context(), 0, nil, 3, func() int64 { asked++; return asked })
	if err != nil || r.Messages != 3 {
		t.Errorf("%d messages and %v, want 3 and no error", r.Messages, err)
	}
}

func TestBodiesDoNotCompress(t *testing.T) {
	const size = 64 << 10
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(new(Bodies).Next(size))
	if err := errors.Join(err, w.Close()); err != nil || packed.Len() < size {
		t.Errorf("%d bytes became %d: %v", size, packed.Len(), err)
	}
}
