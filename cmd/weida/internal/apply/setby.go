package apply

import (
	"bytes"
	"context"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
)

// putOnBehalf sends a manifest that has setBy. A new resource depends on that client's permissions, and not on the
// caller's. One that has the spec already is left alone, because an apply would start what has stopped.
func putOnBehalf(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions,
) (*adminclient.Resource, error) {
	me, err := a.Whoami(ctx)
	if err != nil {
		return nil, err
	}
	if me.Name == *m.SetBy { // only an admin may state a name, even its own
		own := *m
		own.SetBy = nil
		return put(ctx, a, &own, verb, o)
	}
	now, err := a.Get(ctx, m.Kind, m.Name)
	if verb == control.Create || adminclient.HasCode(err, wire.NoSuchResource) {
		return a.Create(ctx, m, o)
	}
	if err != nil {
		return nil, err
	}
	dry := o
	dry.DryRun = true
	then, err := a.Apply(ctx, m, dry)
	if err != nil {
		return nil, err
	}
	if bytes.Equal(now.Spec, then.Spec) {
		return now, nil
	}
	return a.Apply(ctx, m, o)
}
