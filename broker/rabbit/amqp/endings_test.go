package amqp

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestEndingsTakeTurnsUnlessTheyStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e endings
		const turns, short, stalled = 10, endingsStall / 2, time.Minute
		for _, c := range []struct{ each, want time.Duration }{
			{short, turns * short}, {stalled, endingsStall + stalled}, {short, turns * short},
		} {
			var steps sync.WaitGroup
			began := time.Now()
			for range turns * endingsMax {
				steps.Add(1)
				e.start(func() {
					time.Sleep(c.each)
					steps.Done()
				})
			}
			steps.Wait()
			if took := time.Since(began); took != c.want {
				t.Errorf("steps of %v take %v together, want %v", c.each, took, c.want)
			}
		}
	})
}

func TestOneEndingDoesNotWaitForManyEarlierOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e endings
		const each = endingsStall / 2
		for range 10 * endingsMax {
			e.start(func() { time.Sleep(each) })
		}
		began, waited := time.Now(), make(chan time.Duration)
		e.start(func() { waited <- time.Since(began) })
		if d := <-waited; d != each {
			t.Errorf("the step has waited for %v, want %v", d, each)
		}
		time.Sleep(time.Minute)
	})
}
