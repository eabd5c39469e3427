package control

import "testing"

func TestPollsDoNotGrowWithTheWaitingTasks(t *testing.T) {
	const seconds = 100
	for tasks, want := range map[uint64]int{10: 10, 10_000: pollsMax} {
		r, s, polls := newLoop(Options{}), new(State), 0
		r.work = func(*task, *State) (outcome, bool) {
			polls++
			return outcome{wait: r.poll()}, true
		}
		for uid := range tasks {
			r.Wake(uid)
		}
		for now := int64(1); now <= seconds*1000; {
			now += r.Step(now, s)
		}
		if got := polls / seconds; got < want*3/4 || got > want*5/4 {
			t.Errorf("%d tasks are polled %d times a second, want about %d", tasks, got, want)
		}
	}
}
