package passwords

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/password"
	"weida/broker/wire"
)

// Put passes a client's manifest to send, with the hashes for its Password. It starts again if somebody else changes
// the client meanwhile, so that it never brings back a revoked password.
func Put(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest, o adminclient.ChangeOptions,
	send func(*adminclient.Manifest) (*adminclient.Resource, error),
) (it *adminclient.Resource, _ error) {
	retries := m.Version == 0 && o.Expected == nil
	err := adminclient.Poll(ctx, func() (bool, error) {
		hashed, now, err := withHashes(ctx, a, *m)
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

// Hashed returns a client's manifest with the hashes for its Password.
func Hashed(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest) (*adminclient.Manifest, error) {
	hashed, _, err := withHashes(ctx, a, *m)
	return hashed, err
}

// withHashes is Hashed, and also returns the client as it is now.
func withHashes(ctx context.Context, a *adminclient.Client, m adminclient.Manifest) (
	_ *adminclient.Manifest, now control.Client, _ error,
) {
	stored, err := a.Get(ctx, control.KindClient, m.Name)
	if err == nil {
		now = *adminclient.As[control.Client](stored)
	} else if !adminclient.HasCode(err, wire.NoSuchResource) {
		return nil, now, err
	}
	var spec control.ClientSpec
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return nil, now, err
	}
	if spec.Passwords, err = Choose(now.Spec.Passwords, *m.Password); err != nil {
		return nil, now, err
	}
	if chosen := &spec.Passwords[0]; !slices.Contains(now.Spec.Passwords, *chosen) {
		revoked, err := revokedHash(ctx, a, m.Name, m.Password.Text)
		if err != nil {
			return nil, now, err
		}
		chosen.Hash = cmp.Or(revoked, chosen.Hash)
	}
	m.Password = nil
	m.Spec, err = json.Marshal(spec)
	return &m, now, err
}

// comparedMax bounds the revoked passwords of a client that a new one is compared with, because each takes a slow hash.
const comparedMax = 32

// revokedHash returns the hash under which a client's password was revoked, or "". The node could not recognize the
// password with a new salt.
func revokedHash(ctx context.Context, a *adminclient.Client, client, text string) (string, error) {
	list, err := a.Revocations(ctx, client)
	list = slices.DeleteFunc(list, func(r control.Revocation) bool { return password.Validate(r.Secret) != nil })
	for _, r := range slices.Backward(list[max(len(list)-comparedMax, 0):]) {
		if password.Matches(r.Secret, text) {
			return r.Secret, nil
		}
	}
	return "", err
}
