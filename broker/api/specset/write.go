package specset

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/internal/text/input/document"
)

// YAML returns the manifests in an order that applies in one go. Equal sets give the same text, whatever their order.
func (s *Set) YAML() ([]byte, error) {
	var out bytes.Buffer
	inOrder := func(a, b kinds.Row) int { return cmp.Compare(a.ApplyOrder, b.ApplyOrder) }
	for _, k := range slices.SortedStableFunc(slices.Values(kinds.Applied), inOrder) {
		if err := s.write(&out, k.Kind); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

func (s *Set) write(out *bytes.Buffer, kind control.Kind) error {
	switch kind {
	case control.KindClient:
		return writeAll(out, kind, s.Clients, control.ClientSpec.WithDefaults)
	case control.KindPool:
		return writeAll(out, kind, s.Pools, func(p control.PoolSpec) shortPoolSpec { return shortPoolSpec(p) })
	case control.KindQueue:
		return writeAll(out, kind, s.Queues, shorten)
	case control.KindExchange:
		return writeAll(out, kind, inParts(s.Exchanges), sortBindings)
	case control.KindQueueDefaults:
		return writeAll(out, kind, s.QueueDefaults, shortenDefaults)
	case control.KindConnector:
		return writeAll(out, kind, s.Connectors, control.ConnectorSpec.WithDefaults)
	default:
		return writeAll(out, kind, s.Others[kind], func(spec json.RawMessage) json.RawMessage { return spec })
	}
}

func writeAll[Spec, Written any](out *bytes.Buffer, kind control.Kind, list []Resource[Spec], form func(Spec) Written,
) error {
	byName := func(a, b Resource[Spec]) int { return cmp.Compare(a.Name, b.Name) }
	for _, r := range slices.SortedStableFunc(slices.Values(list), byName) {
		encoded, err := json.Marshal(struct {
			Kind     control.Kind     `json:"kind"`
			Metadata control.Metadata `json:"metadata"`
			SetBy    string           `json:"setBy,omitempty"`
			Spec     Written          `json:"spec"`
		}{kind, control.Metadata{Name: r.Name}, r.SetBy, form(r.Spec)})
		if err != nil {
			return err
		}
		text, err := document.FromJSON(encoded)
		if err == nil && len(text) > document.ValuesMax { // a shorter one is within the reader's limits
			_, err = document.Only(text)
		}
		if err != nil {
			return fmt.Errorf("%s is too large for a manifest, which holds about 20,000 bindings",
				wording.Resource(kind, r.Name))
		}
		if out.Len() > 0 {
			out.WriteString("---\n")
		}
		out.Write(text)
	}
	return nil
}

// shortPoolSpec leaves out the fields that are open.
type shortPoolSpec struct {
	Replicas   int                   `json:"replicas,omitzero"`
	Durability control.Durability    `json:"durability,omitzero"`
	Placement  control.PlacementSpec `json:"placement,omitzero"`
}

// shortQueueSpec leaves out the defaults that the admin API shows. Its own fields hide those of QueueSpec.
type shortQueueSpec struct {
	Replicas   int                `json:"replicas,omitzero"`
	Durability control.Durability `json:"durability,omitzero"`
	control.QueueSpec
	Limits        shortLimits           `json:"limits,omitzero"`
	Placement     control.PlacementSpec `json:"placement,omitzero"`
	DrainDeadline control.Duration      `json:"drainDeadline,omitzero"`
}

type shortLimits struct {
	Messages      uint64 `json:"messages,omitzero"`
	Bytes         uint64 `json:"bytes,omitzero"`
	MessageBytes  uint64 `json:"messageBytes,omitzero"`
	GroupMessages uint64 `json:"groupMessages,omitzero"`
}

func shorten(spec control.QueueSpec) shortQueueSpec {
	short := shortQueueSpec{
		spec.Replicas, spec.Durability, spec, shortLimits(spec.Limits), spec.Placement, spec.DrainDeadline,
	}
	if short.DrainDeadline == control.Duration(control.DrainDefault) {
		short.DrainDeadline = 0
	}
	return short
}

// shortDefaultsSpec leaves out the limits that are 0.
type shortDefaultsSpec struct {
	control.QueueDefaultsSpec
	Queue  shortValues `json:"queue"`
	Stream shortValues `json:"stream,omitzero"`
}

type shortValues struct {
	control.DefaultValues
	Limits shortLimits `json:"limits,omitzero"`
}

func shortenDefaults(spec control.QueueDefaultsSpec) shortDefaultsSpec {
	shorten := func(v control.DefaultValues) shortValues { return shortValues{v, shortLimits(v.Limits)} }
	return shortDefaultsSpec{spec, shorten(spec.Queue), shorten(spec.Stream)}
}

// sortBindings also removes repeated bindings. No bindings become nil, so that an apply removes none.
// partBindings is how many bindings one document gets of an exchange that has too many for one.
const partBindings = 5000

// inParts repeats each exchange with many bindings, with a part of them each time. An apply joins the parts. That needs
// KeepOtherBindings, because each part would otherwise replace those before it.
func inParts(exchanges []Resource[ExchangeSpec]) (parts []Resource[ExchangeSpec]) {
	for _, e := range exchanges {
		if !e.Spec.KeepOtherBindings || len(e.Spec.Bindings) <= partBindings {
			parts = append(parts, e)
			continue
		}
		for some := range slices.Chunk(sortBindings(e.Spec).Bindings, partBindings) {
			e.Spec.Bindings = some
			parts = append(parts, e)
		}
	}
	return parts
}

func sortBindings(spec ExchangeSpec) ExchangeSpec {
	compare := func(a, b control.Binding) int {
		return cmp.Or(cmp.Compare(a.Exchange, b.Exchange), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.ID(), b.ID()))
	}
	spec.Bindings = slices.CompactFunc(slices.SortedFunc(slices.Values(spec.Bindings), compare),
		func(a, b control.Binding) bool { return compare(a, b) == 0 })
	return spec
}
