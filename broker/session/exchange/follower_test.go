package exchange

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestMessagesWaitOnlyForAnOldRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		var running sync.WaitGroup
		var noLeader atomic.Bool
		f := follower{ctx: t.Context(), spawn: running.Go, catchUp: func(context.Context) bool {
			time.Sleep(roundTrip)
			return !noLeader.Load()
		}}
		f.failed, f.reached = func() {}, func() {}
		expectWait := func(what string, idle, want time.Duration) {
			t.Helper()
			time.Sleep(idle)
			began := time.Now()
			if f.await(began); time.Since(began) != want {
				t.Fatalf("%s has waited for %v, want %v", what, time.Since(began), want)
			}
		}
		expectWait("the first message", 0, roundTrip)
		for range 30 {
			expectWait("a message of a steady flow", RoutesAge/10, 0)
		}
		expectWait("a message after a pause", 2*RoutesAge, roundTrip)
		noLeader.Store(true)
		expectWait("the first message without a leader", 2*RoutesAge, RoutesAge)
		expectWait("a later message without a leader", time.Minute, 0)
		noLeader.Store(false)
		expectWait("a message after the leader's return", time.Minute, roundTrip)
		running.Wait()
	})
}
