package access

import (
	"context"
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/internal/host/wait"
)

// CatchUpTimeout is how long a decision waits for the control leader. It is shorter than endpoint.HandshakeIdle.
const CatchUpTimeout = 2500 * time.Millisecond

// startTimeout is how long a node that starts waits for the control leader. A decision outlasts this wait.
const startTimeout = 2 * time.Second

// Registry is a node's copy of the control group's state.
type Registry interface {
	Read(func(*control.State))
	Changed() <-chan struct{}
}

// Follower keeps a table equal to the Client resources in a registry.
type Follower struct {
	table    *Table
	registry Registry
	catchUp  func(context.Context) bool
	started  chan struct{} // closed when the table has its first clients

	loading sync.Mutex
	version uint64 // guarded by loading; of the clients in the table

	turn     chan struct{} // capacity 1; held during an attempt to catch up
	attempts atomic.Uint64
	reached  uint64 // guarded by turn; the number of the last attempt that succeeded
}

// NewFollower connects a table that is not yet in use to a registry. catchUp waits until the registry has all that the
// control leader has, and reports whether it does.
func NewFollower(t *Table, r Registry, catchUp func(context.Context) bool) *Follower {
	t.follower = &Follower{
		table: t, registry: r, catchUp: catchUp, started: make(chan struct{}), turn: make(chan struct{}, 1),
	}
	return t.follower
}

// Run updates the table until ctx ends. Call it once, after the control log is replayed.
//
// The table gets its first clients only after an attempt to catch up, because keys may have been revoked while the node
// was down.
func (f *Follower) Run(ctx context.Context) {
	first, cancel := context.WithTimeout(ctx, startTimeout)
	f.catchUp(first)
	cancel()
	f.load()
	close(f.started)
	for {
		changed := f.registry.Changed()
		f.load()
		if !wait.For(ctx, changed) {
			return
		}
	}
}

// refresh loads the clients after it has tried to catch up. Concurrent callers share attempts, so a node has at most
// one such call to the leader in flight, however many unknown keys connect.
func (f *Follower) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, CatchUpTimeout)
	defer cancel()
	if !wait.For(ctx, f.started) {
		return
	}
	defer f.load()
	earlier := f.attempts.Load() // these attempts may have asked the leader before the caller's change
	if !wait.Acquire(ctx, f.turn) {
		return
	}
	defer func() { <-f.turn }()
	if f.reached <= earlier {
		if attempt := f.attempts.Add(1); f.catchUp(ctx) {
			f.reached = attempt
		}
	}
}

// load copies the clients into the table if they have changed.
func (f *Follower) load() {
	f.loading.Lock()
	defer f.loading.Unlock()
	var clients []control.Client
	before, restored := f.version, false
	f.registry.Read(func(s *control.State) {
		restored = s.RestoreEnded()
		if t := control.ClientsOf(s); t.Version() != before {
			clients, f.version = t.List(), t.Version()
		}
	})
	if restored {
		defer f.table.restoring.Store(false) // after the table has the restored clients
	}
	if f.version == before {
		return
	}
	principals := make([]Principal, 0, len(clients))
	for i := range clients {
		if p, ok := principalOf(&clients[i]); ok {
			principals = append(principals, p)
		}
	}
	f.table.SetClients(principals)
}

// principalOf returns false if the client's fingerprint is malformed, so that no key can match it.
func principalOf(c *control.Client) (Principal, bool) {
	key, err := endpoint.ParseFingerprint(c.Spec.Fingerprint)
	if c.Spec.Fingerprint == "" {
		key, err = OwnerOf(c.Metadata.Name), nil
	}
	return Principal{
		Key: key, Name: c.Metadata.Name, Role: endpoint.Role(c.Spec.Role), Owner: OwnerOf(c.Metadata.Name),
		Permissions:  Permissions{Publish: c.Spec.Publish, Consume: c.Spec.Consume, Admin: c.Spec.Admin},
		Exchanges:    Permissions(c.Spec.Exchanges),
		RabbitMQUser: c.Spec.IsRabbitMQUser(),
		Monitors:     c.Spec.SeesStatus,
		Limits:       c.Spec.Limits.OrNone(),
		Tokens:       c.Spec.Tokens,
		Passwords:    c.Spec.Passwords,
	}, err == nil
}

// OwnerOf returns the identity that a client's producer ids are bound to. Queues store it, so it must never change. It
// equals no key's fingerprint, because the hashed text is not the encoding of a key.
func OwnerOf(client string) endpoint.Fingerprint {
	return sha256.Sum256([]byte("weida client\n" + client))
}
