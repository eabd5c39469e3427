package operations

import (
	"context"
	"sync"
	"time"

	"weida/broker/cluster/clocks"
	"weida/internal/host/wait"
)

const (
	// clockCheckEvery is how often a node looks for a step of its clock, and for peers whose readings are due.
	clockCheckEvery = time.Second
	// A peer's clock is read every clockReadEvery, and every clockReadSoon while any clock differs.
	clockReadEvery = 30 * time.Second
	clockReadSoon  = 3 * time.Second
	// clockWait limits the wait for a reading.
	clockWait = time.Second
)

// readClock asks for a node's wall clock, in microseconds since 1970. ClockPeers lists the nodes that know the call.
var readClock = nodeFunc("clock", func(o *Node, _ context.Context, _ none) (int64, error) {
	return o.cluster.Clocks.Own().UnixMicro(), nil
})

// watchClocks compares the node's wall clock with those of its peers until ctx ends.
func (o *Node) watchClocks(ctx context.Context) {
	set, linked := o.cluster.Clocks, o.cluster.Linked()
	var reads sync.WaitGroup
	defer reads.Wait()
	var readAt time.Time
	var wrong, compared bool
	var peers []uint64
	checkedAt, latest := time.Now(), set.Latest().Round(0)
	for {
		before := len(peers)
		peers = o.cluster.ClockPeers()
		set.Retain(peers)
		soon := set.Disagrees() || !compared
		if age := time.Since(readAt); age >= clockReadEvery || soon && age >= clockReadSoon || len(peers) != before {
			readAt = time.Now()
			for _, node := range peers {
				reads.Go(func() { o.recordClock(ctx, node) })
			}
		}
		select {
		case <-time.After(wait.UntilTick(clockCheckEvery)):
		case <-linked:
			readAt = time.Time{}
		case <-ctx.Done():
			return
		}
		was := compared
		if compared = set.Compared(); compared && !was {
			for _, q := range o.cluster.Queues.All() {
				q.ClocksCompared()
			}
		}
		expected := latest.Add(time.Since(checkedAt))
		checkedAt, latest = time.Now(), set.Latest().Round(0)
		if latest.Sub(expected).Abs() > clocks.Tolerance {
			readAt = time.Time{} // a reading may be out of date
			for _, q := range o.cluster.Queues.All() {
				q.RecordWallClock()
			}
			for _, s := range o.cluster.AllDormant() {
				if s.Due != 0 || s.Group.Tail.Messages > 0 { // the next leader records the time of day
					o.cluster.OpenDormant(s)
				}
			}
		}
		if offset := set.Offset(); wrong != (offset.Abs() > clocks.Tolerance) {
			if wrong = !wrong; wrong {
				o.c.Log.Warn("this node's clock differs from those of its peers", "ahead", offset.Round(time.Second))
			} else {
				o.c.Log.Info("this node's clock agrees with those of its peers again")
			}
		}
	}
}

// recordClock reads the clock of one peer. A peer that does not answer in time keeps its earlier reading.
func (o *Node) recordClock(ctx context.Context, node uint64) {
	ctx, cancel := context.WithTimeout(ctx, clockReadSoon)
	defer cancel()
	asked := time.Now()
	if wall, err := readClock.on(ctx, o, node, none{}); err == nil {
		o.cluster.Clocks.Record(node, time.UnixMicro(wall), asked)
	}
}

// AwaitClocks gives a node that has just started up to clockWait to read a peer's clock.
func (o *Node) AwaitClocks(ctx context.Context) {
	if len(o.cluster.ClockPeers()) == 0 {
		return
	}
	select {
	case <-o.cluster.Clocks.FirstReading():
	case <-time.After(clockWait):
	case <-ctx.Done():
	}
}
