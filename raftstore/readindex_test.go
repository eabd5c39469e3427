package raftstore

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
)

// asked calls Confirm on a node, and returns the list to which the results are appended.
func (c *cluster) asked(n *node) *[]error {
	c.t.Helper()
	answers := &[]error{}
	if err := n.kvs[1].group.Confirm(func(err error) { *answers = append(*answers, err) }); err != nil {
		c.t.Fatal(err)
	}
	return answers
}

// A leader that reaches a majority is confirmed. A partitioned leader gets an error in bounded time.
func TestConfirm(t *testing.T) {
	c, lead := threeNodes(t, 81)
	lead.kvs[1].must(put("k", "x"))
	first, second := c.asked(lead), c.asked(lead)
	c.settle()
	if len(*first) != 1 || (*first)[0] != nil || len(*second) != 1 || (*second)[0] != nil {
		t.Errorf("confirmed: %v, %v", *first, *second)
	}
	for _, n := range c.rest(lead) {
		c.cut[[2]NodeID{n.id, lead.id}] = true
		var not *NotLeaderError
		if err := n.kvs[1].group.Confirm(func(error) {}); !errors.As(err, &not) || not.Leader.Node != lead.id {
			t.Errorf("at a follower: %v", err)
		}
	}
	answers := c.asked(lead)
	c.tick(3)
	if len(*answers) != 0 {
		t.Errorf("nobody hears it, and it is confirmed: %v", *answers)
	}
	c.tick(40)
	var not *NotLeaderError
	if len(*answers) != 1 || !errors.As((*answers)[0], &not) {
		t.Errorf("cut off: %v", *answers)
	}
}

// Confirm works in a quiescent group and with a single voter. Stop fails the reads that wait.
func TestConfirmWhenQuiescent(t *testing.T) {
	c, lead := quiescentCluster(t, 82)
	answers := c.asked(lead)
	c.settle()
	if len(*answers) != 1 || (*answers)[0] != nil {
		t.Errorf("quiescent: %v", *answers)
	}
	one := newCluster(t, 1, 83)
	one.openAll(1, 1)
	n := one.leader(1)
	answers = one.asked(n)
	one.settle()
	if len(*answers) != 1 || (*answers)[0] != nil {
		t.Errorf("alone: %v", *answers)
	}
	for _, o := range c.rest(lead) {
		c.crash(o, false, 0)
	}
	answers = c.asked(lead)
	lead.kvs[1].group.Stop()
	if len(*answers) != 1 || !errors.Is((*answers)[0], ErrStopped) {
		t.Errorf("stopped: %v", *answers)
	}
}

// One acknowledgement covers all earlier batches, a read ends only when its index is applied, and fail ends the rest.
func TestReadIndexBatches(t *testing.T) {
	var x readIndex
	var results []error
	batch := func() []byte {
		x.add(func(err error) { results = append(results, err) })
		return x.nextBatch()
	}
	batch()
	second := batch()
	batch()
	x.acknowledged([]raft.ReadState{{Index: 7, RequestCtx: second}})
	if x.complete(6); len(results) != 0 {
		t.Fatalf("before the index is applied: %v", results)
	}
	x.complete(7)
	x.add(func(err error) { results = append(results, err) })
	x.fail(ErrStopped)
	if !slices.Equal(results, []error{nil, nil, ErrStopped, ErrStopped}) || x.nextBatch() != nil {
		t.Errorf("results: %v", results)
	}
}
