package setup

import (
	"context"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
)

// ChangeLimits replaces a client's limits. It starts again if somebody else changes the client meanwhile.
func ChangeLimits(ctx context.Context, a *adminclient.Client, name string,
	change func(control.ClientLimits) control.ClientLimits,
) error {
	return adminclient.Poll(ctx, func() (bool, error) {
		now, err := readClient(ctx, a, name)
		if err != nil {
			return false, err
		}
		now.Spec.Limits = new(change(now.Spec.Limits.OrNone()))
		m := adminclient.NewManifest(control.KindClient, name, now.Spec)
		m.Version = now.Metadata.ResourceVersion
		if _, err = a.Apply(ctx, m, adminclient.ChangeOptions{}); adminclient.HasCode(err, wire.Conflict) {
			return false, nil
		}
		return true, err
	})
}
