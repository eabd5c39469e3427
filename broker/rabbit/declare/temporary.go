package declare

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire/routing"
	"weida/internal/host/wait"
)

// The default limits of one client's temporary queues on a node.
const (
	TemporaryQueuesDefault          = control.QueuesMax // so the cluster's limit comes first
	TemporaryQueuesPerSecondDefault = 1000
)

const (
	// burstSeconds is for how many seconds a client may save up its rate.
	burstSeconds = 10
	// rateWait is how long a declare may be delayed to keep the rate. Beyond that it is refused.
	rateWait = 10 * time.Second

	// ownPrefixMax leaves room in a short string for what follows a client's own prefix.
	ownPrefixMax = 200
)

// temporaryQueues limits the temporary queues that each client creates through this node.
type temporaryQueues struct {
	most, perSecond int

	mu       sync.Mutex
	byClient map[endpoint.Fingerprint]*quota // guarded by mu; by Principal.Owner
}

// quota is one client's part of temporaryQueues, whose mutex guards it.
type quota struct {
	rate     *rate.Limiter
	creating int
	// queues maps a uid to the connection that the queue is exclusive to, or to 0. Some may have been deleted.
	queues map[uint64]uint64
	left   int // the size of queues after the last forgetDeleted
}

// reserve counts a queue that a client is about to create, and returns how long that has to wait. The caller must call
// finish unless there is an error.
func (t *temporaryQueues) reserve(client endpoint.Fingerprint, read func(func(*control.State))) (time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.byClient[client]
	if q == nil {
		q = &quota{rate: rate.NewLimiter(rate.Limit(t.perSecond), t.perSecond*burstSeconds), queues: map[uint64]uint64{}}
		if t.byClient == nil {
			t.byClient = make(map[endpoint.Fingerprint]*quota)
		}
		t.byClient[client] = q
	}
	if q.creating+len(q.queues) >= t.most || len(q.queues) > 2*q.left {
		read(q.forgetDeleted)
	}
	if q.creating+len(q.queues) >= t.most {
		return 0, refuse(ResourceError, "the client has %d temporary queues through this node, which is "+
			"its limit; delete some, or raise amqp.temporaryQueues", t.most)
	}
	turn := q.rate.Reserve()
	if turn.Delay() > rateWait {
		turn.Cancel()
		return 0, refuse(ResourceError, "the client creates more than %d temporary queues a second on "+
			"this node; reuse them, or raise amqp.temporaryQueuesPerSecond", t.perSecond)
	}
	q.creating++
	return turn.Delay(), nil
}

func (q *quota) forgetDeleted(state *control.State) {
	maps.DeleteFunc(q.queues, func(uid, _ uint64) bool {
		queue, exists := state.QueueOf(uid)
		return uid <= state.Version() && (!exists || IsDeleting(&queue))
	})
	q.left = len(q.queues)
}

// finish ends a reservation. uid is 0 if no queue was created, and connection is 0 unless the queue is exclusive.
func (t *temporaryQueues) finish(client endpoint.Fingerprint, uid, connection uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.byClient[client]
	q.creating--
	if uid != 0 {
		q.queues[uid] = connection
	}
}

// ExclusiveQueues returns the uids of the exclusive queues that it has created. Some may have been deleted.
func (s *Scope) ExclusiveQueues() (uids []uint64) {
	if !s.hasExclusive {
		return nil
	}
	t, client, connection := &s.temporary, s.Caller().Who.Owner, s.Owner.Connection
	t.mu.Lock()
	defer t.mu.Unlock()
	for uid, owner := range t.byClient[client].queues {
		if owner == connection {
			uids = append(uids, uid)
		}
	}
	return uids
}

// reserveTemporary waits until the client may create a temporary queue. The caller must call finish with the queue's
// uid, or with 0.
func (s *Scope) reserveTemporary(ctx context.Context, exclusive bool) (finish func(uid uint64), _ error) {
	t, client := &s.temporary, s.Caller().Who.Owner
	delay, err := t.reserve(client, s.Read)
	if err != nil {
		return nil, err
	}
	var owner uint64
	if exclusive {
		owner, s.hasExclusive = s.Owner.Connection, true
	}
	wait.Sleep(ctx, delay) // if ctx ends, the creation fails
	return func(uid uint64) { t.finish(client, uid, owner) }, nil
}

// OwnPrefix returns what must precede a name that the server has chosen, so that the client's permissions cover the
// queue. That is the prefix of its virtual host, or else a longer one from its permissions. A client therefore needs no
// permission on the server's names, which would cover the queues of all other clients too.
func (s *Scope) OwnPrefix(name string) string {
	who, _ := s.Caller().Principal() // an error comes with the zero Principal
	return ownPrefix(who, s.Prefix, name)
}

func ownPrefix(who access.Principal, host, name string) string {
	candidates := []string{host}
	for _, pattern := range slices.Concat(who.Permissions.Admin, who.Permissions.Consume, who.Permissions.Publish) {
		p, ok := strings.CutSuffix(strings.Replace(pattern, routing.DefaultHostPattern, "*", 1), "*")
		if ok && strings.HasPrefix(p, host) && len(p) <= ownPrefixMax {
			candidates = append(candidates, p)
		}
	}
	best := []access.Action{access.Admin, access.Consume, access.Publish}
	for actions := best; len(actions) > 0; actions = actions[:len(actions)-1] {
		for _, p := range candidates {
			if !slices.ContainsFunc(actions, func(a access.Action) bool { return !who.May(a, p+name) }) {
				return p
			}
		}
	}
	return host // the admin API says what the client lacks
}
