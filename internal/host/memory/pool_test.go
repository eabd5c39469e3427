package memory

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const testLimit = 64 << 20

// request calls Take in the background, and returns a function that reports whether it has succeeded.
func request(t *testing.T, h *Holder, n, unfinished int64) (granted func() bool) {
	done := make(chan error, 1)
	go func() { done <- h.Take(t.Context(), n, unfinished) }()
	synctest.Wait()
	return func() bool {
		time.Sleep(reviewDelay)
		synctest.Wait()
		return len(done) == 1
	}
}

func TestLargestHolderWaitsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		large, small, other := p.NewHolder(), p.NewHolder(), p.NewHolder()
		if !large.TryTake(12<<20) || !small.TryTake(1<<20) || !other.TryTake(12<<20) || p.Stats().Full {
			t.Fatalf("the pool is short already: %+v", p.Stats())
		}
		granted := request(t, large, 1<<20, 0)
		if granted() || !small.TryTake(1<<20) {
			t.Error("the smaller holder must go on while the larger waits")
		}
		if s := p.Stats(); s != (Stats{Limit: testLimit, Used: 26 << 20, Waiting: 1, Waits: 1, Full: true}) {
			t.Errorf("the pool is %+v", s)
		}
		if p.Starved() != 0 {
			t.Error("a holder with other messages counts as starved")
		}
		if other.Release(12 << 20); !granted() {
			t.Error("the wait outlasts the shortage")
		}
		if time.Sleep(fullFor); p.Stats().Full {
			t.Error("the pool stays full")
		}
	})
}

func TestFullPoolPassesOneSmallMessageOfEachHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		p.NewHolder().Add(testLimit - testLimit/4)
		h := p.NewHolder()
		if h.TryTake(SmallMax+1) || !h.TryTake(SmallMax) || h.TryTake(1) {
			t.Error("a holder does not get exactly one small message")
		}
		p.NewHolder().Add(testLimit)
		if h = p.NewHolder(); !h.TryTake(OwnBytes) || h.TryTake(1) {
			t.Error("a holder does not get exactly its own bytes")
		}
	})
}

func TestHoldersTakeTurnsAtTheOverdraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 * testLimit
		p := NewPool(testLimit)
		first, second, third := p.NewHolder(), p.NewHolder(), p.NewHolder()
		if !request(t, first, size, 0)() || !request(t, first, size, size)() {
			t.Fatal("a holder cannot finish a message that is larger than the pool")
		}
		secondGranted, thirdGranted := request(t, second, size, 0), request(t, third, size, 0)
		firstGranted := request(t, first, size, 0)
		if first.Release(size); firstGranted() || secondGranted() || p.Starved() != 2*size {
			t.Fatalf("a second message exceeds the limit, or %d bytes are starved", p.Starved())
		}
		if first.Release(size); !secondGranted() || thirdGranted() || firstGranted() {
			t.Fatal("the overdraft does not pass to the oldest waiter")
		}
		if second.Release(size); !thirdGranted() || firstGranted() {
			t.Fatal("the overdraft does not pass on")
		}
	})
}

func TestOverdraftLeavesThePoolToOthersAndEndsWithinTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		busy, next := p.NewHolder(), p.NewHolder()
		if !request(t, busy, testLimit, 0)() || !p.NewHolder().TryTake(1<<20) {
			t.Fatal("the overdraft takes the space of a small holder")
		}
		granted := request(t, next, testLimit, 0)
		if busy.Release(testLimit - 1<<20); !granted() {
			t.Error("a holder that always has some message keeps the overdraft")
		}
	})
}

func TestCancelledWaitTakesNothing(t *testing.T) {
	p := NewPool(testLimit)
	h := p.NewHolder()
	h.Add(testLimit)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.Take(ctx, 1, 0); err == nil || h.Held() != testLimit || p.Stats().Waiting != 0 {
		t.Errorf("got %v, with %+v", err, p.Stats())
	}
}

// Each holder builds its messages in two steps. synctest fails the test if they wait for each other.
func TestUnfinishedMessagesNeverDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(testLimit)
		var holders sync.WaitGroup
		for i := range uint64(100) {
			h, random := p.NewHolder(), rand.New(rand.NewPCG(i, 0))
			holders.Go(func() {
				for range 20 {
					start, rest := random.Int64N(1<<random.IntN(22)), random.Int64N(1<<random.IntN(25))
					if h.Take(t.Context(), start, 0) != nil || h.Take(t.Context(), rest, start) != nil {
						t.Error("a wait has failed")
					}
					holders.Go(func() {
						time.Sleep(time.Millisecond)
						h.Release(start + rest)
					})
				}
			})
		}
		holders.Wait()
		if s := p.Stats(); s.Used != 0 || s.Waits == 0 || p.overdraft.Load() != nil {
			t.Errorf("the pool is %+v", s)
		}
	})
}
