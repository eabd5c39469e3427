package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire/copies"
	"weida/broker/wire/routing"
)

const (
	// reachTimeout bounds the wait for one queue behind a source's exchange.
	reachTimeout = 3 * time.Second
	// reachParallel is how many of those queues are asked at a time.
	reachParallel = 64
)

// reach implements connector.Options.Reach.
func (c *connectorRuntime) reach(ctx context.Context, exchange string) connector.Reach {
	var uid uint64
	var queues []routing.End
	c.registry.Read(func(s *control.State) {
		uid, _ = control.RoutesOf(s).Exchange(exchange)
		queues = queuesBehind(s, uid)
	})
	var r connector.Reach
	highest := make(map[string]driver.Progress)
	for group := range slices.Chunk(queues, reachParallel) {
		lists, errs := make([]map[string]driver.Progress, len(group)), make([]error, len(group))
		asking, cancel := context.WithTimeout(ctx, reachTimeout)
		var all sync.WaitGroup
		for i, q := range group {
			all.Go(func() { lists[i], errs[i] = c.producers(asking, q.UID) })
		}
		all.Wait()
		cancel()
		for i, q := range group {
			if errs[i] != nil {
				r.Failure = cmp.Or(r.Failure, fmt.Errorf("connector: the source does not know its position, which the "+
					"bound queue %q may have; nothing is moved until that queue answers or is unbound: %w", q.Name, errs[i]))
				continue
			}
			r.Queues = append(r.Queues, q.Name)
			for id, p := range lists[i] {
				was := highest[id]
				highest[id] = driver.Progress{Complete: max(was.Complete, p.Complete), Highest: max(was.Highest, p.Highest)}
			}
		}
	}
	r.Producers = slices.Collect(maps.Keys(highest))
	r.Progress = func(id string) driver.Progress { return highest[copies.ProducerID(uid, c.identity, id)] }
	return r
}

// queuesBehind returns the queues to which any chain of bindings leads from an exchange, oldest first. It leaves out
// those that are being deleted.
func queuesBehind(s *control.State, exchange uint64) (queues []routing.End) {
	seen := map[uint64]bool{exchange: true}
	for pending := []uint64{exchange}; len(pending) > 0; pending = pending[1:] {
		for next := range control.RoutesOf(s).Next(pending[0]) {
			if seen[next.UID] {
				continue
			}
			if seen[next.UID] = true; next.Exchange {
				pending = append(pending, next.UID)
			} else if q, ok := s.QueueOf(next.UID); ok && q.Metadata.DeletionTimestamp == 0 {
				queues = append(queues, next)
			}
		}
	}
	slices.SortFunc(queues, func(a, b routing.End) int { return cmp.Compare(a.UID, b.UID) })
	return queues
}
