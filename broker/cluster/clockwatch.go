package cluster

import (
	"context"
	"sync"
	"time"

	"weida/broker/cluster/clocks"
	"weida/broker/control"
	"weida/broker/nodecall"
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

// readClock asks for a node's wall clock, in microseconds since 1970.
var readClock = nodecall.Declare(&calls, "clock", func(m *Manager, _ context.Context, _ nodecall.None) (int64, error) {
	return m.Clocks.Own().UnixMicro(), nil
})

// watchClocks compares the node's wall clock with those of its peers until ctx ends.
func (m *Manager) watchClocks(ctx context.Context) {
	set, linked := m.Clocks, m.linked
	var reads sync.WaitGroup
	defer reads.Wait()
	var readAt time.Time
	var wrong, compared bool
	var peers []uint64
	checkedAt, latest := time.Now(), set.Latest().Round(0)
	for {
		before := len(peers)
		peers = m.clockPeers()
		set.Retain(peers)
		soon := set.Disagrees() || !compared
		if age := time.Since(readAt); age >= clockReadEvery || soon && age >= clockReadSoon || len(peers) != before {
			readAt = time.Now()
			for _, node := range peers {
				reads.Go(func() { m.recordClock(ctx, node) })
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
			for _, q := range m.Queues.All() {
				q.ClocksCompared()
			}
		}
		expected := latest.Add(time.Since(checkedAt))
		checkedAt, latest = time.Now(), set.Latest().Round(0)
		if latest.Sub(expected).Abs() > clocks.Tolerance {
			readAt = time.Time{} // a reading may be out of date
			for _, q := range m.Queues.All() {
				q.RecordWallClock()
			}
			m.Closed.ClockStepped()
		}
		if offset := set.Offset(); wrong != (offset.Abs() > clocks.Tolerance) {
			if wrong = !wrong; wrong {
				m.c.Dir.Log.Warn("this node's clock differs from those of its peers", "ahead", offset.Round(time.Second))
			} else {
				m.c.Dir.Log.Info("this node's clock agrees with those of its peers again")
			}
		}
	}
}

// recordClock reads the clock of one peer. A peer that does not answer in time keeps its earlier reading.
func (m *Manager) recordClock(ctx context.Context, node uint64) {
	ctx, cancel := context.WithTimeout(ctx, clockReadSoon)
	defer cancel()
	asked := time.Now()
	if wall, err := m.ReadClock(ctx, node); err == nil {
		m.Clocks.Record(node, wall, asked)
	}
}

// AwaitClocks gives a node that has just started up to clockWait to read a peer's clock.
func (m *Manager) AwaitClocks(ctx context.Context) {
	if len(m.clockPeers()) == 0 {
		return
	}
	select {
	case <-m.Clocks.FirstReading():
	case <-time.After(clockWait):
	case <-ctx.Done():
	}
}

// ReadClock returns the wall clock of a node.
func (m *Manager) ReadClock(ctx context.Context, node uint64) (time.Time, error) {
	micros, err := readClock.On(ctx, m.Members, node, nodecall.None{})
	return time.UnixMicro(micros), err
}

// FixedTime returns the time by which the messages of dormant queues age, in milliseconds since 1970.
func (m *Manager) FixedTime() int64 {
	now, _ := m.Clocks.Fixed()
	return now.UnixMilli()
}

// clockPeers returns the other members.
func (m *Manager) clockPeers() (peers []uint64) {
	if m.Peers == nil {
		return nil
	}
	m.Registry.Read(func(s *control.State) {
		for _, node := range s.Nodes() {
			if node.Number() != uint64(m.Peers.Number()) {
				peers = append(peers, node.Number())
			}
		}
	})
	return peers
}
