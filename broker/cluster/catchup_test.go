package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestRequestsShareOnlyACallThatBeginsAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls versionCalls
		var begun atomic.Uint64
		answer, results := make(chan struct{}), make(chan uint64, 10)
		ask := func() {
			version, _ := calls.get(t.Context(), 1, func(context.Context) (uint64, bool) {
				number := begun.Add(1)
				<-answer
				return number, true
			})
			results <- version
		}
		go ask()
		synctest.Wait()
		for range 5 {
			go ask()
		}
		synctest.Wait()
		answer <- struct{}{}
		synctest.Wait()
		if len(results) != 1 || <-results != 1 {
			t.Fatal("the first call has answered a later request")
		}
		successor, _ := calls.get(t.Context(), 2, func(context.Context) (uint64, bool) { return 9, true })
		if successor != 9 {
			t.Errorf("the next leader has the version %d", successor)
		}
		answer <- struct{}{}
		for range 5 {
			if version := <-results; version != 2 {
				t.Errorf("a later request has the answer of call %d", version)
			}
		}
	})
}
