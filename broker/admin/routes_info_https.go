package admin

import (
	"context"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/internal/host/wait"
)

const (
	// httpsAskTimeout limits the wait for a member's answer about its https port. It is short, because the command line
	// turns to another node when the list of members takes half a second. httpsFreshTimeout is for an admin's request.
	httpsAskTimeout   = 300 * time.Millisecond
	httpsFreshTimeout = 2 * time.Second
	// httpsAskPause is the least time between two questions to a member that gave no answer.
	httpsAskPause = time.Second
)

// httpsDirectory remembers what the other members have said about their https ports. That is not in the control log,
// so it needs no cluster version. The zero value is ready.
type httpsDirectory struct {
	mu      sync.Mutex
	entries map[string]httpsEntry // guarded by mu; by fingerprint
}

// httpsEntry is the latest answer of a member. A port changes only when its node starts again.
type httpsEntry struct {
	node        status.HTTPSNode
	incarnation uint64    // of the member, when it answered
	failedAt    time.Time // of the latest question, if that had no answer
}

// lookup returns a member's port. It calls ask if the member has started since its last answer, or if fresh is set.
// Without an answer, it returns the earlier one.
func (d *httpsDirectory) lookup(member *control.Node, fresh bool, ask func() status.HTTPSNode) status.HTTPSNode {
	key := member.Spec.Fingerprint
	d.mu.Lock()
	e := d.entries[key]
	d.mu.Unlock()
	current := e.node.Known && e.incarnation == member.Status.Incarnation
	if !fresh && (current || time.Since(e.failedAt) < httpsAskPause) {
		return e.node
	}
	answer := ask()
	d.mu.Lock()
	defer d.mu.Unlock()
	if e = d.entries[key]; answer.Known {
		e = httpsEntry{node: answer, incarnation: member.Status.Incarnation}
	} else {
		e.failedAt = time.Now()
	}
	if d.entries == nil {
		d.entries = make(map[string]httpsEntry)
	}
	d.entries[key] = e
	return e.node
}

// askHTTPS returns the https port of each of the members. With fresh, it asks those too that have answered before.
func (o *Operations) askHTTPS(ctx context.Context, members []control.Node, fresh bool) []status.HTTPSNode {
	timeout := httpsAskTimeout
	if fresh {
		timeout = httpsFreshTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return nodecall.AskAll(members, func(m *control.Node) (port status.HTTPSNode) {
		if m.Spec.Fingerprint == o.c.Fingerprint {
			port = o.c.HTTPS(m.Spec.Address)
		} else {
			port = o.httpsOthers.lookup(m, fresh, func() status.HTTPSNode {
				answer, _ := describeHTTPS.On(ctx, o.members, m.Number(), nodecall.None{}) // an error leaves the port unknown
				return answer
			})
		}
		port.Name = m.Metadata.Name
		return port
	})
}

var describeHTTPS = nodecall.Declare(&calls, "https",
	func(o *Operations, _ context.Context, _ nodecall.None) (status.HTTPSNode, error) {
		return o.c.HTTPS(o.Address()), nil
	})

// LearnHTTPS asks each member after its start, until ctx ends. A member that is down later is then still listed.
func (o *Operations) LearnHTTPS(ctx context.Context) {
	for again := true; again; again = wait.Tick(ctx, httpsAskPause) {
		o.askHTTPS(ctx, o.Nodes(), false)
	}
}
