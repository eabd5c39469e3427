package queue

import (
	"encoding/hex"
	"testing"
)

// The tags of the added fields are stored, and never change.
func TestAddedPolicyBytes(t *testing.T) {
	c := Command{Kind: SetPolicy, Policy: &Policy{
		Keys: 11, KeyWindow: 12, AutoDelete: 13, Expires: 14, MaxLength: 15, MaxLengthBytes: 16, GroupConcurrency: 17,
		GroupMessages: 18,
	}}
	const want = "13000000000000000c1901010b02010c03010d04010e05010f0601100701110801120000"
	if got := hex.EncodeToString(c.Append(nil)); got != want {
		t.Errorf("got %s", got)
	}
}
