package slowlock

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldersTakeTurnsWhileTheClockAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu Mutex
		var all sync.WaitGroup
		began, once := time.Now(), OnceFunc(func() { time.Sleep(time.Minute) })
		for range 5 {
			all.Go(func() {
				once()
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
			})
		}
		all.Wait()
		if took := time.Since(began); took != time.Minute+5*time.Second {
			t.Errorf("one call of a minute and five turns of a second took %v", took)
		}
	})
}
