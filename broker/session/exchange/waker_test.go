package exchange

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTargetsOfWideMessagesAreWokenFewAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 3
		backlogs := make([]*backlog, wideMin)
		for i := range backlogs {
			backlogs[i] = &backlog{timing: senderTiming, added: make(chan struct{}, 1)}
		}
		woken := func() (n int) {
			for _, b := range backlogs {
				n += len(b.added)
			}
			return n
		}
		var spawned []func()
		var atYields []int
		r := new(Router)
		r.waker.spawn = func(f func()) { spawned = append(spawned, f) }
		r.waker.yield = func() {
			atYields = append(atYields, woken())
			time.Sleep(wakeDelayMax / 2) // the node is busy
		}
		send := func(to []*backlog) {
			m := &Message{router: r, began: time.Now(), numbered: true, queues: make([]*destination, len(to))}
			for i, b := range to {
				m.queues[i] = new(destination)
				b.add(messageCopy{m, i})
			}
		}
		for round := range 2 {
			for range messages {
				send(backlogs)
			}
			if woken() != 0 || len(spawned) != round+1 || len(r.waker.list) != wideMin {
				t.Fatalf("%d targets are woken, and %d listed, with %d goroutines", woken(), len(r.waker.list), len(spawned))
			}
			if send(backlogs[:1]); woken() != 1 {
				t.Error("a message for one queue waits for the waker")
			}
			atYields = nil
			if spawned[round](); woken() != wideMin || !slices.Equal(atYields, []int{wakeBatch, 2 * wakeBatch}) {
				t.Fatalf("%d targets are woken, with yields after %v", woken(), atYields)
			}
			for _, b := range backlogs {
				<-b.added
			}
		}
	})
}
