package quota

import (
	"context"
	"maps"
	"sync"
	"time"

	"weida/broker/control"
	"weida/internal/host/wait"
)

const (
	// Interval is the longest pause between two rounds.
	Interval = 200 * time.Millisecond
	// pauseMin is the shortest. A node also pauses for pauseFactor times as long as its own part of the round has taken.
	pauseMin, pauseFactor = 10 * time.Millisecond, 10
	// answerWait is how long a round waits for the other nodes. A later answer counts in the next round.
	answerWait = 100 * time.Millisecond
	askTimeout = 2 * time.Second
)

// Size is one queue in a Report.
type Size struct {
	UID      uint64 `json:"u"`
	Term     uint64 `json:"t,omitzero"` // 0 if the node does not lead it
	Bytes    int64  `json:"b,omitzero"`
	Consumed bool   `json:"c,omitzero"` // it has a consumer
	Worked   bool   `json:"w,omitzero"` // its consumers have messages
	Cuts     bool   `json:"x,omitzero"` // it deletes old messages for new ones
	// Average is the size of its messages, if it cuts them by their number.
	Average int64 `json:"a,omitzero"`
	// Unsettled estimates the part of Bytes that its consumers have.
	Unsettled int64 `json:"o,omitzero"`
}

// Report is what one node tells another.
type Report struct {
	Sizes []Size `json:"sizes"`
	// Pending has the charges that the node has not released, by the uid of their quota.
	Pending map[uint64]int64 `json:"pending,omitempty"`
	// Borrowed has the debt that the node has added since its start, likewise.
	Borrowed map[uint64]int64 `json:"borrowed,omitempty"`

	node uint64 // that has answered
}

// Report samples the queues of this node that a quota covers.
func (l *Ledger) Report() Report {
	report := Report{Pending: make(map[uint64]int64), Borrowed: make(map[uint64]int64)}
	if !l.Active() {
		return report
	}
	report.Sizes = l.o.Sample(func(uid uint64, name string) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.recordLocked(uid, name).accounts) > 0
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.accounts {
		report.Borrowed[a.uid] = a.borrowed
		if pending := a.charged - a.released.Load(); pending > 0 {
			report.Pending[a.uid] = pending
		}
	}
	return report
}

// Run follows the registry and makes the rounds, until ctx ends. It makes none while the cluster has no quota.
func (l *Ledger) Run(ctx context.Context) {
	peers := &asker{ask: l.o.Ask, asked: make(map[uint64]bool), answers: make(map[uint64]Report)}
	defer peers.running.Wait()
	defer func() { close(l.next) }() // nobody waits for a node that stops; only this goroutine changes next
	var due <-chan time.Time
	for {
		changed := l.o.Registry.Changed()
		if !l.follow() {
			select {
			case <-changed:
				continue
			case <-due:
			case <-l.hurry:
			case <-ctx.Done():
				return
			}
		}
		work := l.round(ctx, peers)
		due = nil
		if l.Active() {
			due = time.After(Interval)
		}
		wait.Sleep(ctx, min(max(pauseMin, pauseFactor*work), Interval))
	}
}

// round updates the accounts, and returns how long this node has worked for that.
func (l *Ledger) round(ctx context.Context, peers *asker) time.Duration {
	l.mu.Lock()
	done := l.next
	l.next = make(chan struct{})
	for _, a := range l.accounts {
		a.sampling = a.released.Load()
	}
	l.mu.Unlock()
	defer close(done)
	var reports []Report
	if l.Active() {
		reports = peers.askAll(ctx, l.o.Peers())
	}
	began := time.Now()
	sizes := latest(append(reports, Report{Sizes: l.Report().Sizes}))
	l.followQueues(sizes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addUpLocked(sizes, reports)
	return time.Since(began)
}

// latest returns the size of each queue in its highest term. Two nodes report a queue during a change of its leader.
func latest(reports []Report) map[uint64]Size {
	sizes := make(map[uint64]Size)
	for _, report := range reports {
		for _, s := range report.Sizes {
			if other, seen := sizes[s.UID]; !seen || s.Term > other.Term {
				sizes[s.UID] = s
			}
		}
	}
	return sizes
}

// followQueues adds a record for each reported queue that the registry has. It removes those of deleted queues.
func (l *Ledger) followQueues(sizes map[uint64]Size) {
	l.o.Registry.Read(func(s *control.State) {
		l.mu.Lock()
		defer l.mu.Unlock()
		maps.DeleteFunc(l.queues, func(uid uint64, _ *record) bool { return !l.Active() || s.QueueName(uid) == "" })
		for uid := range sizes {
			if name := s.QueueName(uid); name != "" {
				l.recordLocked(uid, name)
			}
		}
	})
}

func (l *Ledger) addUpLocked(sizes map[uint64]Size, others []Report) {
	for _, a := range l.accounts {
		a.stored, a.elsewhere, a.sampled, a.worked = 0, 0, a.sampling, a.worked[:0]
		a.unsettled = 0
		for _, report := range others {
			a.elsewhere += report.Pending[a.uid]
		}
	}
	now := time.Now()
	for uid, r := range l.queues {
		size, reported := sizes[uid]
		discovered := reported && !r.reported && uid <= l.since // its bytes are older than the limit
		if reported && (size.Term != 0 || !r.reported) {        // a replica may be behind its last leader
			r.size, r.reported, r.lent = size, true, 0
		}
		if r.size.Worked {
			r.workedAt = now
		}
		for _, a := range r.accounts {
			a.stored += r.size.Bytes
			a.unsettled += r.size.Unsettled
			a.based = a.based && !discovered
			if now.Sub(r.workedAt) < workedFor {
				a.worked = append(a.worked, r.name)
			}
		}
	}
	for _, a := range l.accounts {
		var newDebt int64
		for _, report := range others {
			if total, reported := report.Borrowed[a.uid]; reported {
				newDebt += a.newDebt(report.node, total)
			}
		}
		a.updateBase(newDebt)
	}
	for _, r := range l.queues {
		r.updateCeiling()
	}
}

// asker collects the reports of the other nodes. It has at most one request to each under way.
type asker struct {
	ask     func(context.Context, uint64) (Report, error)
	running sync.WaitGroup

	mu      sync.Mutex
	asked   map[uint64]bool   // guarded by mu; the nodes with a request under way
	answers map[uint64]Report // guarded by mu; those that no round has taken
}

// askAll asks the nodes, and returns the reports that have arrived after at most answerWait.
func (a *asker) askAll(ctx context.Context, nodes []uint64) (reports []Report) {
	waiting, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	var answered []chan struct{}
	for _, node := range nodes {
		answered = append(answered, a.begin(ctx, node))
	}
	for _, done := range answered {
		wait.For(waiting, done)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, report := range a.answers {
		reports = append(reports, report)
	}
	clear(a.answers)
	return reports
}

// begin sends a request, and returns a channel that is closed at its end. No round waits for an earlier request.
func (a *asker) begin(ctx context.Context, node uint64) chan struct{} {
	done := make(chan struct{})
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.asked[node] {
		close(done)
		return done
	}
	a.asked[node] = true
	a.running.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		report, err := a.ask(ctx, node)
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.asked, node)
		if err == nil {
			report.node = node
			a.answers[node] = report
		}
	})
	return done
}
