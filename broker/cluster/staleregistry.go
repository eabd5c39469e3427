package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// A node whose replica of the control log has gone back in time or diverged never learns another change. It would route
// by old bindings, admit revoked clients, and own queues that have moved. So it leaves the cluster, like any copy.

// compareWait is how long a node whose control log has diverged lets its queues meet their leaders before it leaves.
// The others have probably lost their messages too, and only this node can tell which.
const compareWait = 3 * time.Second

// staleRegistryError says why the node has left, and what the operator must know of its queues.
type staleRegistryError struct {
	text      string
	displaced peer.DisplacedError
}

func (e *staleRegistryError) Error() string { return e.text }

// Unwrap returns a *peer.DisplacedError, because the process must exit for the same reason.
func (e *staleRegistryError) Unwrap() error { return &e.displaced }

// leaveIfStale displaces the node once its registry is known not to be the cluster's.
func (m *Manager) leaveIfStale(ctx context.Context) {
	if !wait.For(ctx, m.Registry.Stale()) {
		return
	}
	forgot := errors.Is(m.Registry.Err(), raftstore.ErrForgot)
	if !forgot {
		wait.Sleep(ctx, compareWait)
	}
	cause := &staleRegistryError{text: m.Registry.Err().Error() + m.queuesAtRisk()}
	m.announceExit(ctx, cause.text)
	if forgot {
		m.Peers.links.Leave(peer.PutBack)
	}
	m.displaced.set(cause)
}

// queuesAtRisk describes the queues of this node that the cluster has forgotten, and those that have no other copy.
func (m *Manager) queuesAtRisk() (text string) {
	conflict := m.Registry.Group().Status().Replication.Conflict
	var forgotten, single []string
	for _, k := range m.Registry.Copy().Queues {
		row := m.self.replica(&k)
		switch uid := k.Metadata.UID; {
		case row == nil:
		case conflict != nil && !conflict.State && uid >= uint64(conflict.Index): // a uid is the index of its entry
			forgotten = append(forgotten, fmt.Sprintf("%q in groups/%d%s", k.Metadata.Name, uid, m.withMessages(&k)))
		case row.Owner && conflict == nil:
			single = append(single, fmt.Sprintf("%q", k.Metadata.Name))
		}
	}
	if len(forgotten) > 0 {
		text += "; the cluster does not know these queues, so move their directories there too: " +
			strings.Join(forgotten, ", ")
	}
	if len(single) > 0 {
		text += "; these queues have no other replica, and have lost what they stored after that state: " +
			strings.Join(single, ", ")
	}
	return text
}

// withMessages says how many messages the replica of a forgotten queue has, or nothing if that is not known. No leader
// will say which of its last entries are committed, so it closes the replica to count them in the log.
func (m *Manager) withMessages(k *control.Queue) string {
	if q := m.Queues.Of(k); q != nil {
		if marks := q.Group().Status().Marks; marks.Applied == marks.Written && !k.Spec.IsPool {
			return fmt.Sprintf(" with %d messages", q.Counts().Present())
		}
		m.Queues.close(q)
	}
	if exists, _ := m.c.Store.HasLog(raftstore.GroupID(k.Metadata.UID)); exists {
		if counts, ok := m.Replicas.countLog(k.Metadata.UID, 0); ok {
			return fmt.Sprintf(" with up to %d messages", counts.Messages)
		}
	}
	return ""
}
