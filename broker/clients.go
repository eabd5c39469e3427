package broker

import (
	"context"
	"fmt"

	"weida/broker/control"
	"weida/broker/endpoint"
)

// admitClient returns why a mutation of a client, or of a queue with a delivery policy, must not be proposed, or nil.
// A new cluster raises its version just after its start, so admitClient waits for that until ctx ends.
func (v *adminView) admitClient(ctx context.Context, m *control.Mutation) *control.Error {
	if m.CheckVersion(control.FirstClusterVersion) == nil {
		return nil
	}
	if err := checkClientKey(m, v.c.Trust); err != nil {
		return err
	}
	var tooEarly *control.Error
	_ = v.registry.Await(ctx, func(s *control.State) bool { // tooEarly says why the wait failed
		tooEarly = m.CheckVersion(s.ClusterVersion())
		return tooEarly == nil
	})
	return tooEarly
}

// checkClientKey refuses a client's fingerprint that is malformed or in the trust list. That list takes precedence,
// so the client's permissions would not limit such a key, and its deletion would not revoke it.
func checkClientKey(m *control.Mutation, trust *endpoint.Trust) *control.Error {
	if m.Client == nil || m.Client.Fingerprint == "" {
		return nil
	}
	key, err := endpoint.ParseFingerprint(m.Client.Fingerprint)
	if role, trusted := trust.Role(key); err == nil && trusted {
		err = fmt.Errorf("the key %v has the role %s in the node file's trust list, which a client cannot limit or "+
			"revoke; give the client its own key", key, role)
	}
	if err != nil {
		return &control.Error{
			Reason: control.Invalid, Kind: m.Kind, Name: m.Name, Field: "spec.fingerprint", Message: err.Error(),
		}
	}
	return nil
}
