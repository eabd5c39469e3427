package endpoint_test

import (
	"testing"

	"weida/broker/endpoint"
)

// Keys can be added to an empty trust set, however it was made. The original stays empty.
func TestWithExtendsEmptyTrust(t *testing.T) {
	key := endpoint.Fingerprint{1}
	for _, empty := range []*endpoint.Trust{endpoint.NewTrust(nil), {}, nil} {
		if role, ok := empty.With(map[endpoint.Fingerprint]endpoint.Role{key: "client"}).Role(key); !ok || role != "client" {
			t.Errorf("role %q, trusted %v", role, ok)
		}
		if _, ok := empty.Role(key); ok {
			t.Error("With changed its receiver")
		}
	}
}
