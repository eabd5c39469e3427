package registry

import (
	"slices"
	"strings"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
)

// lastCopy is the cache of Copy.
type lastCopy struct {
	mu       sync.Mutex // guards the fields below; it is taken before Registry.mu
	registry status.Registry
	of       *control.State
}

// Copy returns all resources, sorted by name. The result is shared and must not be changed.
//
// After a change its cost depends on the number of queues. It holds the registry's lock only to find and copy the
// queues that have changed.
func (r *Registry) Copy() status.Registry {
	c := &r.copied
	c.mu.Lock()
	defer c.mu.Unlock()
	var changed []control.Queue
	var gone []uint64
	r.Read(func(s *control.State) {
		last := c.registry
		if c.of != s || last.ClusterVersion != s.ClusterVersion() { // a raise can convert queues
			last = status.Registry{}
		} else if last.Version == s.Version() {
			return
		}
		exchanges := last.Exchanges
		if control.RoutesOf(s).Version() > last.Version {
			exchanges = s.Exchanges()
		}
		changed, gone = queuesSince(s, &last)
		c.of = s
		c.registry = status.RegistryWith(s, r.clientsLocked(), last.Queues, exchanges)
	})
	if len(changed)+len(gone) > 0 {
		c.registry.Queues = mergeQueues(c.registry.Queues, changed, gone)
	}
	return c.registry
}

// queuesSince returns the queues that differ from a copy in order of name, and the uids of those that are gone.
func queuesSince(s *control.State, last *status.Registry) (changed []control.Queue, gone []uint64) {
	kept := 0
	changed = s.QueuesWhere(func(q *control.Queue) bool {
		if q.Metadata.UID <= last.Version {
			kept++
		}
		return q.Metadata.ResourceVersion > last.Version
	})
	for i := 0; kept+len(gone) < len(last.Queues); i++ {
		if uid := last.Queues[i].Metadata.UID; s.QueueName(uid) == "" {
			gone = append(gone, uid)
		}
	}
	return changed, gone
}

// mergeQueues returns a new list in order of name. gone has uids in the order of old.
func mergeQueues(old, changed []control.Queue, gone []uint64) []control.Queue {
	if len(old) == 0 {
		return changed
	}
	list := make([]control.Queue, 0, len(old)+len(changed))
	for i := range old {
		meta := &old[i].Metadata
		n, replaced := slices.BinarySearchFunc(changed, meta.Name, func(q control.Queue, name string) int {
			return strings.Compare(q.Metadata.Name, name)
		})
		list = append(list, changed[:n]...)
		changed = changed[n:]
		if len(gone) > 0 && gone[0] == meta.UID {
			gone = gone[1:]
		} else if !replaced {
			list = append(list, old[i])
		}
	}
	return append(list, changed...)
}
