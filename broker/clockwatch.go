package broker

import (
	"context"
	"sync"
	"time"

	"weida/internal/cluster/clocks"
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

// clockWatch keeps a node's readings of its peers' wall clocks up to date. Only run uses its fields.
type clockWatch struct {
	clocks *clocks.Set
	// peers returns the other members whose clocks can be read.
	peers func() []uint64
	read  func(ctx context.Context, node uint64) (time.Time, error)
	// linked signals that a link has come up.
	linked <-chan struct{}
	// compared is called after the first reading of a peer's clock.
	compared func()
	// stepped is called when the cluster's time of day has stepped.
	stepped func()
	// differs is called when this node's clock begins or ceases to differ from those of its peers.
	differs func(offset time.Duration)
}

// run works until ctx ends.
func (w *clockWatch) run(ctx context.Context) {
	var reads sync.WaitGroup
	defer reads.Wait()
	var readAt time.Time
	var wrong, compared bool
	var peers []uint64
	checkedAt, latest := time.Now(), w.clocks.Latest().Round(0)
	for {
		before := len(peers)
		peers = w.peers()
		w.clocks.Retain(peers)
		soon := w.clocks.Disagrees() || !compared
		if age := time.Since(readAt); age >= clockReadEvery || soon && age >= clockReadSoon || len(peers) != before {
			readAt = time.Now()
			for _, node := range peers {
				reads.Go(func() { w.record(ctx, node) })
			}
		}
		select {
		case <-time.After(clockCheckEvery):
		case <-w.linked:
			readAt = time.Time{}
		case <-ctx.Done():
			return
		}
		was := compared
		if compared = w.clocks.Compared(); compared && !was {
			w.compared()
		}
		expected := latest.Add(time.Since(checkedAt))
		checkedAt, latest = time.Now(), w.clocks.Latest().Round(0)
		if latest.Sub(expected).Abs() > clocks.Tolerance {
			readAt = time.Time{} // a reading may be out of date
			w.stepped()
		}
		if offset := w.clocks.Offset(); wrong != (offset.Abs() > clocks.Tolerance) {
			wrong = !wrong
			w.differs(offset)
		}
	}
}

// record reads the clock of one peer. A peer that does not answer in time keeps its earlier reading.
func (w *clockWatch) record(ctx context.Context, node uint64) {
	ctx, cancel := context.WithTimeout(ctx, clockReadSoon)
	defer cancel()
	asked := time.Now()
	if wall, err := w.read(ctx, node); err == nil {
		w.clocks.Record(node, wall, asked)
	}
}

// watchClocks compares the node's wall clock with those of its peers until ctx ends.
func (v *adminView) watchClocks(ctx context.Context) {
	w := clockWatch{clocks: v.cluster.Clocks, peers: v.cluster.ClockPeers, linked: v.cluster.Linked()}
	w.read = func(ctx context.Context, node uint64) (time.Time, error) {
		reply, err := v.ask(ctx, node, nodeRequest{Op: "clock"})
		return time.UnixMicro(reply.Clock), err
	}
	w.compared = func() {
		for _, q := range v.cluster.Queues.All() {
			q.ClocksCompared()
		}
	}
	w.stepped = func() {
		for _, q := range v.cluster.Queues.All() {
			q.RecordWallClock()
		}
	}
	w.differs = func(offset time.Duration) {
		if offset.Abs() > clocks.Tolerance {
			v.c.Log.Warn("this node's clock differs from those of its peers", "ahead", offset.Round(time.Second))
		} else {
			v.c.Log.Info("this node's clock agrees with those of its peers again")
		}
	}
	w.run(ctx)
}

// awaitClocks gives a node that has just started up to clockWait to read a peer's clock.
func (v *adminView) awaitClocks(ctx context.Context) {
	if len(v.cluster.ClockPeers()) == 0 {
		return
	}
	select {
	case <-v.cluster.Clocks.FirstReading():
	case <-time.After(clockWait):
	case <-ctx.Done():
	}
}
