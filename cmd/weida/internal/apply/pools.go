package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/lists"
)

// FieldPool is the field of the refusal of a queue that does not fit its pool.
const FieldPool = "spec.pool"

// poolsFirst lets queues find the pools that come with them.
func poolsFirst(all []*adminclient.Manifest) []*adminclient.Manifest {
	return slices.SortedStableFunc(slices.Values(all), func(a, b *adminclient.Manifest) int {
		return lists.TrueLast(a.Kind != control.KindPool, b.Kind != control.KindPool)
	})
}

// Pools has the specs of the pools among some manifests, by name.
type Pools map[string]control.PoolSpec

// PoolsOf returns the pools of an input.
func PoolsOf(all []*adminclient.Manifest) Pools {
	pools := make(Pools)
	for _, m := range all {
		var spec control.PoolSpec
		if m.Kind == control.KindPool && json.Unmarshal(m.Spec, &spec) == nil {
			pools[m.Name] = spec
		}
	}
	return pools
}

// admit reports whether a valid queue names one of the pools, and states nothing that the pool contradicts.
func (pools Pools) admit(name string, spec *control.QueueSpec) bool {
	pool, known := pools[spec.Pool]
	durability := pool.OfRecord().WithDefaults().Durability
	return known && control.ValidateQueue(name, *spec) == nil && cmp.Or(spec.Durability, durability) == durability &&
		(spec.Replicas == 0 || pool.Replicas == 0 || spec.Replicas == pool.Replicas)
}

// put is the function put for an input with these pools. A dry run neither creates nor changes a pool, so the node may
// refuse a queue that would fit. A new queue is then tried without its pool, and an existing one with the pool
// as it is.
func (pools Pools) put(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions,
) (*adminclient.Resource, error) {
	it, err := put(ctx, a, m, verb, o)
	refused, ok := errors.AsType[*adminclient.Error](err)
	var spec control.QueueSpec
	if !ok || !o.DryRun || refused.Field != FieldPool || json.Unmarshal(m.Spec, &spec) != nil ||
		!pools.admit(m.Name, &spec) {
		return it, err
	}
	name, tried := spec.Pool, *m
	switch {
	case refused.Now == nil:
		spec.Pool = ""
		spec.Replicas = pools[name].Replicas
		spec.Durability = pools[name].Durability
	case adminclient.PoolOf(refused.Now.Spec) == name:
		spec.Replicas = 0
		spec.Durability = ""
	default:
		return nil, err
	}
	tried.Spec = adminclient.NewManifest(m.Kind, m.Name, spec).Spec
	if it, err = put(ctx, a, &tried, verb, o); err != nil {
		return nil, err
	}
	would := adminclient.As[status.Queue](it)
	would.Spec.Pool = name
	encoded, err := json.Marshal(would)
	if err != nil {
		return nil, err
	}
	it = new(adminclient.Resource)
	return it, json.Unmarshal(encoded, it)
}
