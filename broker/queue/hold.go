package queue

import (
	"cmp"
	"math"
	"slices"

	"weida/internal/varint"
)

// A backup copies one queue after another, so a message must not move from a queue that it has yet to copy to one that
// it has copied. In a cycle of dead-letter queues no order ensures that. The backup therefore holds the moves of a
// queue: none begins, and the one under way removes nothing. A hold ends by itself, because its backup may be killed.

// holdsMax limits the holds of a queue. A further one replaces the one that ends first.
const holdsMax = 8

type hold struct{ token, until uint64 }

// holds are in the order of their ends. The elements are never changed, because views share them.
type holds []hold

// MovesHeld reports whether the queue has a hold.
func (s *State) MovesHeld() bool { return len(s.moves.holds) > 0 }

// set makes the hold with a token end after a duration. With 0 it ends now.
func (h *holds) set(token, duration uint64, clock *clock) {
	list := slices.DeleteFunc(slices.Clone(*h), func(x hold) bool { return x.token == token })
	if duration != 0 {
		list = append(list[max(len(list)+1-holdsMax, 0):], hold{token, clock.after(duration)})
		slices.SortStableFunc(list, func(a, b hold) int { return cmp.Compare(a.until, b.until) })
	}
	*h = list
}

// nextEnd returns the queue time at which the first hold ends.
func (h holds) nextEnd() uint64 {
	if len(h) == 0 {
		return math.MaxUint64
	}
	return h[0].until
}

func (h *holds) expire(now uint64) {
	for h.nextEnd() <= now {
		*h = (*h)[1:]
	}
}

func (h holds) write(add addValue) {
	for _, x := range h {
		if !add(varint.Append(nil, x.token, x.until)) {
			return
		}
	}
}

func (r *Restorer) hold(d *decoder) string {
	list, x := r.s.moves.holds, hold{d.Uint(), d.Uint()}
	if n := len(list); n == holdsMax || x.until <= r.s.clock.now || n > 0 && x.until < list[n-1].until {
		return "it has ended, is out of order, or is one too many"
	}
	r.s.moves.holds = append(list, x)
	return ""
}
