//go:build full

package delivery_test

import (
	"math"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestDelayedMessageDoesNotHideTheAgeOfReadyOnes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.AdminPort, inprocess.Seedless)
		r.AwaitNewestVersion()
		r.MakeQueue("q", control.QueueSpec{})
		wantAges := func(oldest, ready float64) {
			t.Helper()
			l := r.Live("q")
			if math.Abs(l.OldestAgeSeconds-oldest) > 5 || math.Abs(l.OldestReadyAgeSeconds-ready) > 5 {
				t.Errorf("the ages are %v and %v, want %v and %v", l.OldestAgeSeconds, l.OldestReadyAgeSeconds, oldest, ready)
			}
		}
		conn := r.Client()
		r.Store(conn, "q", client.Message{Delay: time.Hour})
		time.Sleep(30 * time.Second)
		wantAges(30, 0)
		r.Store(conn, "q", client.Message{})
		time.Sleep(20 * time.Second)
		wantAges(50, 20)
	})
}
