package passwords

import (
	"context"
	"encoding/json"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
)

// Put passes a client's manifest to send, with the hashes for its Password. It starts again if somebody else changes
// the client meanwhile, so that it never brings back a revoked password.
func Put(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest, o adminclient.ChangeOptions,
	send func(*adminclient.Manifest) (*adminclient.Resource, error),
) (it *adminclient.Resource, _ error) {
	retries := m.Version == 0 && o.Expected == nil
	err := adminclient.Poll(ctx, func() (bool, error) {
		var now control.Client
		if stored, err := a.Get(ctx, control.KindClient, m.Name); err == nil {
			now = *adminclient.As[control.Client](stored)
		} else if !adminclient.HasCode(err, wire.NoSuchResource) {
			return false, err
		}
		hashed, err := withHashes(*m, now.Spec.Passwords)
		if err != nil {
			return false, err
		}
		guarded := retries && len(now.Spec.Passwords) > 0
		if guarded {
			hashed.Version = now.Metadata.ResourceVersion
		}
		it, err = send(hashed)
		if guarded && adminclient.HasCode(err, wire.Conflict) {
			return false, nil
		}
		return true, err
	})
	return it, err
}

func withHashes(m adminclient.Manifest, now []control.Password) (*adminclient.Manifest, error) {
	var spec control.ClientSpec
	err := json.Unmarshal(m.Spec, &spec)
	if err != nil {
		return nil, err
	}
	if spec.Passwords, err = Choose(now, *m.Password); err != nil {
		return nil, err
	}
	m.Password = nil
	m.Spec, err = json.Marshal(spec)
	return &m, err
}
