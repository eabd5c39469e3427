package status

import (
	"cmp"
	"slices"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// Registry is a copy of all resources, sorted by name. Version is the control log's last applied index.
type Registry struct {
	Version    uint64
	Nodes      []control.Node
	Queues     []control.Queue // with the records of pools
	Connectors []control.Connector
	Clients    []control.Client
	Exchanges  []control.Exchange
	Stopped    []StoppedBindings // by exchange
	// Restoring is control.State.Restoring.
	Restoring bool
	// ClusterVersion is the committed cluster version; 0 means 1.
	ClusterVersion uint32
	Placement      control.PlacementPolicy
	QueueDefaults  []control.QueueDefaults
	// Quotas have their counts. The node adds their bytes.
	Quotas []control.Quota
	// Issuers share their lists with the registry.
	Issuers []control.Issuer
	// Definitions are shared with the registry.
	Definitions []control.Definition
	Pools       []control.Pool
}

// RegistryWith copies a state. It takes the long lists, which copies can share or leave out.
func RegistryWith(s *control.State, clients []control.Client, queues []control.Queue, exchanges []control.Exchange,
) Registry {
	r := Registry{
		Version: s.Version(), ClusterVersion: s.ClusterVersion(), Placement: s.PlacementPolicy(), Restoring: s.Restoring(),
		Nodes: s.Nodes(), Queues: queues, Connectors: s.Connectors(), Clients: clients, Exchanges: exchanges,
		QueueDefaults: s.QueueDefaults(), Quotas: countedQuotas(s), Issuers: s.Issuers(), Definitions: s.Definitions(),
		Pools: s.Pools(),
	}
	slices.SortFunc(r.Nodes, func(a, b control.Node) int { return cmp.Compare(a.Metadata.Name, b.Metadata.Name) })
	r.Stopped = StoppedBindingsOf(s, r.Exchanges)
	return r
}

// RegistryOfName copies a state without its clients. Of the queues and exchanges it has only those with a name, the
// queue of a delayed exchange with that name, and the record of the queue's pool.
func RegistryOfName(s *control.State, name string) Registry {
	var queues []control.Queue
	for _, queue := range slices.Sorted(slices.Values([]string{name, routing.DelayQueue(name)})) {
		if q, ok := s.Queue(queue); ok {
			queues = append(queues, q)
		}
	}
	if q, _ := s.Queue(name); !q.HasGroup() {
		pool, _ := s.GroupOf(q.Metadata.UID)
		queues = withRecord(queues, pool)
	}
	var exchanges []control.Exchange
	if e, ok := s.Exchange(name); ok {
		exchanges = append(exchanges, e)
	}
	return RegistryWith(s, nil, queues, exchanges)
}

// Change is the creation, modification or deletion of one resource.
type Change struct {
	Version uint64
	Type    EventType
	Kind    control.Kind
	Object  any // the resource after the entry, or just before its deletion
}

// Changes is a piece of the registry's history.
type Changes struct {
	List []Change
	UpTo uint64 // all changes up to this version are in the list
	Gone bool   // some of the requested changes were evicted; List is then empty
}

// EventType says what became of a resource, as control.Event does.
type EventType string

// The types of changes, and the two watch events that carry no resource.
const (
	Added    EventType = "added"
	Modified EventType = "modified"
	Deleted  EventType = "deleted"
	Progress EventType = "progress" // everything up to this version was sent
	Ended    EventType = "ended"    // the watch ends, the error says why
)
