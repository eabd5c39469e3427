package broker

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/internal/admin/status"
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

// HTTPS implements httpapi.Operations.
func (v *adminView) HTTPS(ctx context.Context, members []control.Node, fresh bool) []status.HTTPSNode {
	timeout := httpsAskTimeout
	if fresh {
		timeout = httpsFreshTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list, own := make([]status.HTTPSNode, len(members)), v.c.Identity.Fingerprint().String()
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() {
			m := &members[i]
			if m.Spec.Fingerprint == own {
				list[i] = v.https.describe(m.Spec.Address)
			} else {
				list[i] = v.httpsOthers.lookup(m, fresh, func() status.HTTPSNode {
					reply, _ := v.ask(ctx, m.Number(), nodeRequest{Op: "https"}) // an error leaves the port unknown
					return reply.HTTPS
				})
			}
			list[i].Name = m.Metadata.Name
		})
	}
	all.Wait()
	return list
}

// learnHTTPS asks each member after its start, until ctx ends. A member that is down later is then still listed.
func (v *adminView) learnHTTPS(ctx context.Context) {
	repeat(ctx, httpsAskPause, func() { v.HTTPS(ctx, v.Nodes(), false) })
}

// address returns this node's messaging address in the registry, or "" before it is registered.
func (v *adminView) address() string {
	own := v.c.Identity.Fingerprint().String()
	for _, node := range v.Nodes() {
		if node.Spec.Fingerprint == own {
			return node.Spec.Address
		}
	}
	return ""
}
