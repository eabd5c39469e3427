// Package export turns a cluster's resources into manifests that apply to any cluster.
package export

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
)

// Snapshot is what one caller sees of a cluster.
type Snapshot struct {
	Role       string // of the caller
	Clients    []Item[control.ClientSpec]
	Pools      []Item[control.PoolSpec]
	Queues     []Item[control.QueueSpec]
	Exchanges  []Item[control.ExchangeSpec]
	Connectors []Item[control.ConnectorSpec]
	Bindings   map[string][]status.BindingStatus // by their source

	QueueDefaults []Item[control.QueueDefaultsSpec]
	// Others has the remaining kinds, whose specs apply to any cluster as they are.
	Others map[control.Kind][]Item[json.RawMessage]
}

// Item is one resource of a Snapshot.
type Item[Spec any] struct {
	Name     string
	Deleting bool
	SetBy    string
	Spec     Spec
	// Defaulted says that a queue has values from its defaults.
	Defaulted bool
	// WantsReplicas says that a queue or a pool has stated no replicas, and would get more in a larger cluster.
	WantsReplicas bool
}

// current makes a node refuse while it lags, because it could list a permission that was taken away.
var current = adminclient.ListOptions{Current: true}

// Read lists the resources. The lists are not taken at one instant.
func Read(ctx context.Context, a *adminclient.Client) (*Snapshot, error) {
	me, err := a.Whoami(ctx)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{Role: me.Role, Bindings: make(map[string][]status.BindingStatus)}
	if me.SeesStatus { // it reads what a viewer reads
		s.Role = control.ViewerRole
	}
	if s.Queues, err = list[control.QueueSpec](ctx, a, control.KindQueue); err != nil {
		return nil, err
	}
	if s.Exchanges, err = list[control.ExchangeSpec](ctx, a, control.KindExchange); err != nil {
		return nil, err
	}
	for _, e := range s.Exchanges {
		s.Bindings[e.Name], err = a.Bindings(ctx, e.Name, current)
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
			return nil, err
		}
	}
	if s.Role == control.ClientRole {
		return s, nil
	}
	s.Others = make(map[control.Kind][]Item[json.RawMessage])
	for _, k := range kinds.Applied {
		switch k.Kind {
		case control.KindQueue, control.KindExchange:
			continue
		case control.KindPool:
			s.Pools, err = list[control.PoolSpec](ctx, a, k.Kind)
		case control.KindConnector:
			s.Connectors, err = list[control.ConnectorSpec](ctx, a, k.Kind)
		case control.KindClient:
			s.Clients, err = list[control.ClientSpec](ctx, a, k.Kind)
		case control.KindQueueDefaults:
			s.QueueDefaults, err = list[control.QueueDefaultsSpec](ctx, a, k.Kind)
		default:
			s.Others[k.Kind], err = list[json.RawMessage](ctx, a, k.Kind)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

func list[Spec any](ctx context.Context, a *adminclient.Client, kind control.Kind) ([]Item[Spec], error) {
	resources, _, err := a.ListWith(ctx, kind, current)
	if err != nil {
		return nil, err
	}
	items := make([]Item[Spec], len(resources))
	for i, r := range resources {
		items[i] = Item[Spec]{Name: r.Metadata.Name, Deleting: r.Metadata.DeletionTimestamp != 0, SetBy: r.Status.SetBy}
		if kind == control.KindQueue || kind == control.KindPool {
			taken := adminclient.As[control.Queue](r).Status.Defaults
			items[i].Defaulted = taken != nil && len(taken.Fields) > 0
			items[i].WantsReplicas = taken != nil && taken.WantedReplicas > control.ReplicasUnknown
		}
		dec := json.NewDecoder(bytes.NewReader(r.Spec))
		dec.DisallowUnknownFields() // the export would lack that field
		if err := dec.Decode(&items[i].Spec); err != nil {
			return nil, fmt.Errorf("%s: %w; use the release of the nodes", wording.Resource(kind, r.Metadata.Name), err)
		}
	}
	return items, nil
}
