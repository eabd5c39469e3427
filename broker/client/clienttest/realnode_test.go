//go:build full

package clienttest_test

import (
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
)

// realNode is a real node with the queue "demo". Its client is an admin.
type realNode struct{ *inprocess.Cluster }

func newRealNode(t testing.TB) *realNode {
	t.Helper()
	h := &realNode{inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminRole)}
	h.MakeQueue("demo", control.QueueSpec{})
	return h
}

func must(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}
