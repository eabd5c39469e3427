package main

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"weida/internal/admin/status"
	"weida/internal/testbed"
)

// searched reads every message of the other queue in a search for the last one. The phase lasts as long as that takes.
type searched struct{ noFault }

const searchedBytes = 256

var needle = []byte("order 4711")

func (t *searched) start(ctx context.Context) error {
	fill := func(count int, body []byte) error {
		return testbed.PublishAll(ctx, t.other, queueName(1), wantOf(t.o.replicas), testbed.Repeated(count, body))
	}
	if err := fill(t.o.messages-1, bytes.Repeat([]byte("order 12"), searchedBytes/8)); err != nil {
		return err
	}
	if err := fill(1, needle); err != nil {
		return err
	}
	return t.noFault.start(ctx)
}

func (t *searched) apply(ctx context.Context, _ int) error {
	began, query := time.Now(), status.SearchQuery{Contains: needle, End: uint64(t.o.messages)}
	var found []uint64
	for done := false; !done; {
		r, err := t.nodes.admins[0].Search(ctx, queueName(1), query)
		if err != nil {
			return err
		}
		found, done, query.From = append(found, r.Offsets...), r.Done, r.Next
	}
	if len(found) != 1 || found[0] != query.End-1 {
		return fmt.Errorf("the search has found the offsets %v", found)
	}
	t.run.announce(fmt.Sprintf("a search through %d messages took %.1f s", t.o.messages, time.Since(began).Seconds()))
	return nil
}
