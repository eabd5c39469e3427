package registry

import (
	"slices"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/raftstore"
)

// InFlightMax bounds the changes that are proposed and not yet answered. Further changes wait.
const InFlightMax = 128

// change is one command on its way into the control log. Each has an entry of its own, because the entry's index
// becomes the version of the resource.
type change struct {
	command []byte
	own     *control.Command // set if this node's reconciler proposed it and must be told of a failure
	want    []control.Spot   // placement of the queue that it creates, if any
	answer  chan error       // capacity 1; nil if nobody waits

	tag     uint64         // set when it is proposed
	term    raftstore.Term // set with index when it is appended
	index   raftstore.Index
	applied bool
	result  control.Result
}

// changeQueue tracks the changes that this node proposes to its own replica. The methods that return changes which
// have ended also remove them.
type changeQueue struct {
	waiting  []*change // not yet proposed
	inFlight []*change // in the order of proposal
	lastTag  uint64
}

func (q *changeQueue) push(c *change) { q.waiting = append(q.waiting, c) }

// withdraw removes a change that is still waiting, and reports whether it was.
func (q *changeQueue) withdraw(c *change) bool {
	i := slices.Index(q.waiting, c)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// next tags the first waiting change and counts it as in flight. It returns nil if none may be proposed.
//
// Entries of earlier terms do not count towards InFlightMax. They may lie beyond the end of the log, and then only new
// entries can decide them.
func (q *changeQueue) next(term raftstore.Term) *change {
	n := lists.Count(q.inFlight, func(c *change) bool { return c.index == 0 || c.term == term })
	if len(q.waiting) == 0 || n >= InFlightMax {
		return nil
	}
	c := q.waiting[0]
	q.lastTag++
	c.tag = q.lastTag
	q.waiting, q.inFlight = q.waiting[1:], append(q.inFlight, c)
	return c
}

// placements returns where the queues will be placed that changes in flight create.
func (q *changeQueue) placements() (list [][]control.Spot) {
	for _, c := range q.inFlight {
		if c.want != nil && !c.applied {
			list = append(list, c.want)
		}
	}
	return list
}

// appended records the entry of a change.
func (q *changeQueue) appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	c := q.inFlight[q.find(tag)]
	c.term, c.index = t, i
}

// dropped returns a change that got no entry.
func (q *changeQueue) dropped(tag uint64) *change {
	i := q.find(tag)
	c := q.inFlight[i]
	q.inFlight = slices.Delete(q.inFlight, i, i+1)
	return c
}

func (q *changeQueue) find(tag uint64) int {
	i := slices.IndexFunc(q.inFlight, func(c *change) bool { return c.tag == tag })
	if i < 0 {
		panic("bug: broker: the control group answered an unknown proposal")
	}
	return i
}

// apply records the result of an applied entry. It returns the changes whose entries can never be committed: those with
// the same index in another term, and later ones of an earlier term.
func (q *changeQueue) apply(t raftstore.Term, i raftstore.Index, result control.Result) []*change {
	for _, c := range q.inFlight {
		if c.index == i && c.term == t && !c.applied {
			c.applied, c.result, c.own = true, result, nil
		}
	}
	return q.take(func(c *change) bool { return !c.applied && (c.index == i || c.index > i && c.term < t) })
}

// durable returns the applied changes up to an index.
func (q *changeQueue) durable(upTo raftstore.Index) []*change {
	return q.take(func(c *change) bool { return c.applied && c.index <= upTo })
}

// undecided returns the changes whose entries are appended and not applied.
func (q *changeQueue) undecided() []*change {
	return q.take(func(c *change) bool { return c.index != 0 && !c.applied })
}

func (q *changeQueue) take(match func(*change) bool) []*change {
	taken := lists.Filter(q.inFlight, match)
	q.inFlight = slices.DeleteFunc(q.inFlight, match)
	return taken
}
