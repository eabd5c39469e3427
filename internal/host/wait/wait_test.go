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
