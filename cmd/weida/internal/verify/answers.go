package verify

import (
	"maps"
	"slices"

	"weida/broker/wire"
	"weida/workload/checker"
)

// answers follows the results of the publishes, to tell how much of the load a fault has met.
type answers struct {
	polls    int               // so far
	nodes    map[uint64]string // by the uid of a queue with one replica
	open     map[uint64]string // the node of each unanswered publish, by its ref
	flushing map[moment]bool   // the node has confirmed a flush of its own disk
	codes    map[wire.Code]int // of the messages without evidence

	loadEnded  bool
	unanswered int // at the end of the load; the run itself has ended their connections
}

// moment is the time of a node between a poll and the next one.
type moment struct {
	node string
	poll int
}

func newAnswers(p *plan) answers {
	a := answers{
		nodes: make(map[uint64]string), open: make(map[uint64]string), flushing: make(map[moment]bool),
		codes: make(map[wire.Code]int),
	}
	for _, q := range p.Queues {
		a.nodes[q.UID] = q.Node
	}
	return a
}

func (a *answers) add(e checker.Event) {
	switch e := e.(type) {
	case *checker.Publish:
		a.open[e.Ref] = a.nodes[e.UID]
	case *checker.Answer:
		switch {
		case e.Evidence.IsZero() && a.loadEnded && e.Code == wire.ConnectionLost:
			a.unanswered++
		case e.Evidence.IsZero():
			a.codes[e.Code]++
		case e.Evidence.Persistence == wire.Flushed:
			a.flushing[moment{a.open[e.Ref], a.polls}] = true
		}
		delete(a.open, e.Ref)
	}
}

// testsFlushes reports whether a fault is a power cut that has come just after a confirmed flush. A disk's cache has
// written older data, whether or not it ignores flushes.
func (a *answers) testsFlushes(f Fault) bool {
	flushing := func(poll int) bool { return a.flushing[moment{f.Node, poll}] }
	return f.Kind == PowerCut && slices.ContainsFunc([]int{f.after - 1, f.after, f.after + 1}, flushing)
}

func (a *answers) unconfirmed() (u Unconfirmed) {
	u = Unconfirmed{Count: a.unanswered, Unanswered: a.unanswered}
	most := 0
	for _, code := range slices.Sorted(maps.Keys(a.codes)) {
		u.Count += a.codes[code]
		if a.codes[code] > most {
			most = a.codes[code]
			u.Code = code
		}
	}
	return u
}
