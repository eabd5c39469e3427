// Package quota enforces the bytes of quotas. The registry enforces their counts.
//
// Each node has a Ledger. In rounds, it asks all nodes for the sizes of the queues that they lead and that have
// changed, and adds those up for each quota. It keeps one size for each queue, so a queue counts once whichever node
// leads it, and keeps its last size while no node reports it. An idle queue thus costs nothing. No log takes part.
//
// The node that admits a message charges it to the quotas of its queue. The charge counts until a round has begun after
// the message was stored. A node thus knows its own messages at once, and those of other nodes after a round.
package quota

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/control"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

// Registry is a node's copy of the control group's state.
type Registry interface {
	Read(func(*control.State))
	Changed() <-chan struct{}
}

// Options connect a Ledger to its node.
type Options struct {
	Registry Registry
	// Sample returns the sizes of the queues that this node leads, and of its replicas that are dormant or have no leader.
	// It leaves out the queues that covered refuses, and may leave out those that have not changed since a position.
	Sample func(since Position, covered func(name string) bool) (_ []Size, next Position)
	// Peers returns the numbers of the other nodes that can be reached.
	Peers func() []uint64
	// Ask returns the Ledger.Report of another node.
	Ask func(ctx context.Context, node uint64, since Cursor) (Report, error)
}

// Ledger is what one node knows of the bytes under each quota. Its methods may be called from any goroutine.
type Ledger struct {
	o      Options
	active atomic.Bool   // the cluster has a quota
	held   atomic.Int64  // see Hold
	hurry  chan struct{} // capacity 1; a round is wanted before its time

	mu       sync.Mutex
	quotas   []control.Quota    // guarded by mu
	accounts []*account         // guarded by mu; one for each of quotas
	since    uint64             // guarded by mu; the registry's version when quotas last changed
	epoch    string             // guarded by mu; changes with quotas
	queues   map[uint64]*record // guarded by mu; by uid
	watched  map[*record]bool   // guarded by mu; those that were worked on lately, or have lent bytes
	followed uint64             // guarded by mu; the registry's version up to which queues has no deleted queue
	next     chan struct{}      // guarded by mu; closed at the end of the next round that begins
}

// NewLedger returns a ledger that knows no quota until it runs.
func NewLedger(o Options) *Ledger {
	return &Ledger{
		o: o, hurry: make(chan struct{}, 1), queues: make(map[uint64]*record), watched: make(map[*record]bool),
		next: make(chan struct{}),
	}
}

// Active reports whether the cluster has a quota. l may be nil.
func (l *Ledger) Active() bool { return l != nil && l.active.Load() }

// follow takes the quotas from the registry, and reports whether they have changed.
func (l *Ledger) follow() bool {
	var quotas []control.Quota
	var version uint64
	l.o.Registry.Read(func(s *control.State) { quotas, version = s.Quotas(), s.Version() })
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Equal(quotas, l.quotas) {
		return false
	}
	l.accounts = lists.Map(quotas, func(q control.Quota) *account {
		a := lists.First(l.accounts, func(a *account) bool { return a.uid == q.Metadata.UID })
		if a == nil {
			a = &account{uid: q.Metadata.UID, name: q.Metadata.Name, others: make(map[uint64]int64)}
		}
		a.setSpec(q.Spec)
		a.stored = 0
		a.unsettled = 0
		return a
	})
	l.quotas, l.since = quotas, version
	l.epoch = rand.Text()
	for _, r := range l.queues {
		r.accounts = l.coveringLocked(r.name)
		r.count(1)
	}
	l.active.Store(len(quotas) > 0)
	return true
}

func (l *Ledger) coveringLocked(queue string) []*account {
	return lists.Filter(l.accounts, func(a *account) bool { return a.spec.Covers(queue) })
}

// recordLocked returns the record of a queue, and adds one if there is none.
func (l *Ledger) recordLocked(uid uint64, name string) *record {
	r := l.queues[uid]
	if r == nil {
		r = &record{name: name, accounts: l.coveringLocked(name)}
		l.queues[uid] = r
	}
	return r
}

// NextRound returns a channel that is closed at the end of the next round that begins.
func (l *Ledger) NextRound() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Refresh brings the next round forward, and waits for its end or for that of ctx.
func (l *Ledger) Refresh(ctx context.Context) {
	done := l.NextRound()
	wait.Notify(l.hurry)
	wait.For(ctx, done)
}

// Bytes returns the bytes under the quota with a uid, as of the last round.
func (l *Ledger) Bytes(uid uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := lists.First(l.accounts, func(a *account) bool { return a.uid == uid }); a != nil {
		return uint64(a.stored)
	}
	return 0
}

// Refusals returns how many messages this node has refused for each quota, by its name. It is nil without quotas.
func (l *Ledger) Refusals() (byName map[string]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.accounts) > 0 {
		byName = make(map[string]uint64)
	}
	for _, a := range l.accounts {
		byName[a.name] = a.refused
	}
	return byName
}

// Hold counts a publisher that waits for room, until release is called.
func (l *Ledger) Hold() (release func()) {
	l.held.Add(1)
	return func() { l.held.Add(-1) }
}

// Held returns how many publishers wait for room on this node.
func (l *Ledger) Held() int { return int(l.held.Load()) }
