package exchange

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestNewTargetsOfAWideMessageTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRouter(Options{})
		defer r.Close()
		admitted := make(chan func(), 3*slotsMax)
		var impatient atomic.Int32
		for range 3 * slotsMax {
			target := &target{router: r, backlog: backlog{timing: streamTiming, count: 1, progress: time.Now()}}
			go func() {
				free := target.takeSlot()
				if target.review(time.Now()) != Patience {
					impatient.Add(1)
				}
				admitted <- free
			}()
		}
		var counts []int
		count := func() {
			synctest.Wait()
			counts = append(counts, len(admitted))
		}
		count()
		free := <-admitted
		free()
		free() // a second answer frees no further slot
		count()
		time.Sleep(slotTime) // no other queue answers
		count()
		if want := []int{slotsMax, slotsMax, 2 * slotsMax}; !slices.Equal(counts, want) {
			t.Errorf("admitted %v, want %v", counts, want)
		}
		time.Sleep(2 * slotTime)
		if n := impatient.Load(); n != 0 {
			t.Errorf("the wait has used the patience of %d targets", n)
		}
	})
}

func TestTargetIsNotIdleWhileItsWideMessageIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Message{began: time.Now(), queues: make([]*destination, wideMin)}
		m.queues[0] = new(destination)
		m.left.Store(1)
		b, c := new(backlog), messageCopy{m, 0}
		b.add(c)
		b.next()
		b.release(c, true)
		var closed []bool
		for _, left := range []int32{1, 0, 0} {
			time.Sleep(idleTime)
			m.left.Store(left)
			closed = append(closed, b.closeIfUnused(idleTime))
		}
		if want := []bool{false, false, true}; !slices.Equal(closed, want) {
			t.Errorf("closed is %v, want %v", closed, want)
		}
	})
}
