package quota

import (
	"context"
	"math"
	"slices"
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
	Term     uint64 `json:"t,omitzero"` // 0 if the replica is open, and does not lead
	Bytes    int64  `json:"b,omitzero"`
	Consumed bool   `json:"c,omitzero"` // it has a consumer
	Worked   bool   `json:"w,omitzero"` // its consumers have messages
	Cuts     bool   `json:"x,omitzero"` // it deletes old messages for new ones
	// Average is the size of its messages, if it cuts them by their number.
	Average int64 `json:"a,omitzero"`
	// Unsettled estimates the part of Bytes that its consumers have.
	Unsettled int64 `json:"o,omitzero"`
}

// Position says which changes of its queues a node has reported. The zero value is before all of them.
type Position struct{ Open, Dormant uint64 }

// Cursor is a Position that holds while a node runs with the same quotas.
type Cursor struct {
	Epoch string
	Position
}

// Report is what one node tells another.
type Report struct {
	Sizes []Size `json:"sizes"`
	// Pending has the charges that the node has not released, by the uid of their quota.
	Pending map[uint64]int64 `json:"pending,omitempty"`
	// Borrowed has the debt that the node has added since its start, likewise.
	Borrowed map[uint64]int64 `json:"borrowed,omitempty"`
	// Next is for the next request.
	Next Cursor `json:"next,omitzero"`

	node  uint64 // that has answered; 0 is this one
	since Cursor // of the request
}

// Report samples the queues of this node that a quota covers, and that have changed since a cursor.
func (l *Ledger) Report(since Cursor) Report {
	report := Report{since: since, Pending: make(map[uint64]int64), Borrowed: make(map[uint64]int64)}
	if !l.Active() {
		return report
	}
	l.mu.Lock()
	quotas := l.quotas
	report.Next.Epoch = l.epoch
	l.mu.Unlock()
	if since.Epoch != report.Next.Epoch {
		since = Cursor{}
	}
	report.Sizes, report.Next.Position = l.o.Sample(since.Position, func(name string) bool {
		return slices.ContainsFunc(quotas, func(q control.Quota) bool { return q.Spec.Covers(name) })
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
	peers := &asker{
		ask: l.o.Ask, cursors: make(map[uint64]Cursor), asked: make(map[uint64]bool), answers: make(map[uint64]Report),
	}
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
	all := append(reports, l.Report(peers.cursors[0]))
	var changed []*record
	l.o.Registry.Read(func(s *control.State) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.followQueuesLocked(s)
		for i := range all {
			taken, complete := l.takeLocked(s, &all[i])
			changed = append(changed, taken...)
			if complete && all[i].since == peers.cursors[all[i].node] {
				peers.cursors[all[i].node] = all[i].Next
			}
		}
		l.addUpLocked(all, changed)
	})
	if !l.Active() {
		clear(peers.cursors)
	}
	return time.Since(began)
}

// followQueuesLocked removes the records of deleted queues. A queue whose record has changed may have been recovered,
// so its next size counts whatever its term is.
func (l *Ledger) followQueuesLocked(s *control.State) {
	follow := func(uid uint64) {
		if r := l.queues[uid]; r != nil && l.Active() && s.QueueName(uid) != "" {
			r.size.Term = 0
		} else if r != nil {
			r.count(-1)
			delete(l.queues, uid)
			delete(l.watched, r)
		}
	}
	changes, held := s.Changes(l.followed, math.MaxInt)
	l.followed = s.Version()
	for i := range changes {
		follow(changes[i].UID)
	}
	if !held || !l.Active() {
		for uid := range l.queues {
			follow(uid)
		}
	}
}

// takeLocked takes the sizes of a report, and returns their records. The report is not complete if it has a queue that
// is newer than the registry.
func (l *Ledger) takeLocked(s *control.State, report *Report) (taken []*record, complete bool) {
	complete = true
	for _, size := range report.Sizes {
		name := s.QueueName(size.UID)
		if name == "" {
			complete = complete && size.UID <= s.Version()
			continue
		}
		r := l.recordLocked(size.UID, name)
		discovered := !r.reported && size.UID <= l.since // its bytes are older than the limit
		for _, a := range r.accounts {
			a.based = a.based && !discovered
		}
		r.take(size, report.node)
		if r.size.Worked {
			l.watched[r] = true
		}
		taken = append(taken, r)
	}
	return taken, complete
}

// addUpLocked ends a round. The last report is this node's.
func (l *Ledger) addUpLocked(all []Report, changed []*record) {
	others, now := all[:len(all)-1], time.Now()
	for _, a := range l.accounts {
		a.elsewhere = 0
		a.sampled = a.sampling
		a.worked = a.worked[:0]
		for _, report := range others {
			a.elsewhere += report.Pending[a.uid]
		}
	}
	for r := range l.watched {
		if slices.ContainsFunc(all, func(report Report) bool { return report.node == r.node }) { // its size is current
			r.lent = 0
		}
		if r.size.Worked {
			r.workedAt = now
		}
		if now.Sub(r.workedAt) < workedFor {
			for _, a := range r.accounts {
				a.worked = append(a.worked, r.name)
			}
		} else if r.lent == 0 {
			delete(l.watched, r)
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
	for _, r := range changed {
		r.updateCeiling()
	}
}

// asker collects the reports of the other nodes. It has at most one request to each under way.
type asker struct {
	ask     func(context.Context, uint64, Cursor) (Report, error)
	cursors map[uint64]Cursor // up to which the rounds have taken the sizes of each node; 0 is this one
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
	since := a.cursors[node]
	a.running.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		report, err := a.ask(ctx, node, since)
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.asked, node)
		if err == nil {
			report.node = node
			report.since = since
			a.answers[node] = report
		}
	})
	return done
}
