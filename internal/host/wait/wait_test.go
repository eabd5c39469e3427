package wait_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weida/internal/host/wait"
)

func TestSleepEndsWithItsTimeOrItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for i, c := range []struct {
			asked, slept time.Duration
			whole        bool
		}{{-time.Second, 0, true}, {time.Second, time.Second, true}, {time.Hour, 2 * time.Second, false}, {0, 0, false}} {
			began := time.Now()
			if whole := wait.Sleep(ctx, c.asked); whole != c.whole || time.Since(began) != c.slept {
				t.Errorf("sleep %d returns %v after %v", i, whole, time.Since(began))
			}
		}
	})
}

func TestTickEndsAtTheNextMultiple(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now() // a whole second
		time.Sleep(100 * time.Millisecond)
		for _, want := range []time.Duration{250 * time.Millisecond, 500 * time.Millisecond} {
			if !wait.Tick(t.Context(), 250*time.Millisecond) || time.Since(began) != want {
				t.Errorf("the tick comes after %v, want %v", time.Since(began), want)
			}
		}
	})
}

func TestRepeatCallsAfterEachReturnedTimeUntilItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began := time.Now()
		var calls []time.Duration
		join := wait.Repeat(ctx, time.Second, func() time.Duration {
			calls = append(calls, time.Since(began))
			return time.Since(began)
		})
		time.Sleep(time.Minute)
		join()
		if want := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second}; !slices.Equal(calls, want) {
			t.Errorf("the calls come after %v, want %v", calls, want)
		}
	})
}

func TestEveryCallsAtEachIntervalUntilAnOutlastingContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		later, end := wait.Outlast(ctx, 4*time.Second)
		defer end()
		began, calls := time.Now(), 0
		wait.Every(later.Done(), 2*time.Second, func() { calls++ })
		if calls != 3 || time.Since(began) != 7*time.Second {
			t.Errorf("%d calls in %v, want 3 in 7s", calls, time.Since(began))
		}
	})
}

func TestWaitsOnAChannelReportWhatCameFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := make(chan struct{}, 1)
		wait.Notify(c)
		wait.Notify(c)
		if !wait.For(ctx, c) || wait.Within(c, time.Second) {
			t.Error("two notifications do not count as one")
		}
		if !wait.Acquire(ctx, c) || wait.Acquire(ctx, c) || !wait.Within(c, time.Second) {
			t.Error("a semaphore with one slot is not taken exactly once")
		}
		if wait.For(ctx, c) || wait.Closed(c) || !wait.Closed(ctx.Done()) {
			t.Error("an empty channel and an ended context are not told apart")
		}
	})
}
