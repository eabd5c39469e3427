package session

import (
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/queue"
)

// A key gets a quarter of a CPU, however many requests it makes at once. An idle key saves up only the burst.
func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newThrottle()
		began := time.Now()
		const many, cost = 100, 5 * time.Millisecond
		done := make(chan struct{})
		for range many {
			go func() { b.pay(t.Context(), cost); done <- struct{}{} }()
		}
		for range many {
			<-done
		}
		if took := time.Since(began); took != many*cost*ThrottleShare-throttleBurst*ThrottleShare {
			t.Errorf("%d times %v took %v", many, cost, took)
		}
		time.Sleep(time.Hour)
		began = time.Now()
		b.pay(t.Context(), throttleBurst)
		if took := time.Since(began); took != 0 {
			t.Errorf("a key without debt waits %v", took)
		}
		b.chargeLater(time.Hour)
		b.chargeLater(time.Hour)
		b.pay(t.Context(), 0)
		if took := time.Since(began); took != (throttleDebtMax-throttleBurst)*ThrottleShare {
			t.Errorf("a debt causes a wait of %v, want the limit of %v", took, throttleDebtMax*ThrottleShare)
		}
	})
}

func TestCostOfMessages(t *testing.T) {
	got := costOf([]queue.Message{{Length: 1000}, {Length: 1 << 30, Large: &queue.Large{}}})
	if got != 2*messageCost+1000*byteCost {
		t.Errorf("two messages cost %v", got)
	}
}

// debt is how long a request of the key would wait.
func (t *throttle) debt() time.Duration { return t.charge(0) }
