package backup

import (
	"context"
	"encoding/json"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/archive"
)

// convert gives the resources of a backup the form of apply.Convert.
func (r *restoreRun) convert(ctx context.Context, b *archive.Backup) error {
	var all []*adminclient.Manifest
	sources := make(map[*adminclient.Manifest]*archive.Resource)
	add := func(source *archive.Resource) *adminclient.Manifest {
		m := &adminclient.Manifest{Kind: control.Kind(source.Kind), Name: source.Name, Spec: source.Spec}
		all = append(all, m)
		sources[m] = source
		return m
	}
	for _, q := range b.Queues {
		m := add(&q.Resource)
		m.RestoredDefaults = new(control.TakenDefaults)
		_ = json.Unmarshal(q.Defaults, m.RestoredDefaults) // planDefaults reports a record that is damaged
	}
	for i := range b.Resources {
		add(&b.Resources[i])
	}
	converted, err := apply.Convert(ctx, r.api, all)
	if err != nil {
		return err
	}
	b.Resources = nil
	for _, m := range converted {
		source := sources[m]
		if source == nil {
			source = &archive.Resource{Kind: string(m.Kind), Name: m.Name}
		}
		if m.Kind == control.KindQueue && string(m.Spec) != string(source.Spec) {
			source.Defaults = encodeDefaults(m.RestoredDefaults)
		}
		source.Spec = m.Spec
		if m.Kind != control.KindQueue {
			b.Resources = append(b.Resources, *source)
		}
	}
	return nil
}
