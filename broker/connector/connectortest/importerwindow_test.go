//go:build full

package connectortest_test

import (
	"context"
	"testing"

	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/fuzz/testbed/virtual"
)

// slowAcks is a memory whose acknowledgements wait until release is closed.
type slowAcks struct {
	*memory
	release chan struct{}
}

func (m slowAcks) Parse(driver.Spec) (driver.Remote, error) { return m, nil }

func (m slowAcks) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	s, err := m.memory.OpenSource(ctx, o)
	return slowAcksSource{s, m.release}, err
}

type slowAcksSource struct {
	driver.Source
	release chan struct{}
}

func (s slowAcksSource) Acknowledge(ctx context.Context, batch []driver.Received) error {
	select {
	case <-s.release:
		return s.Source.Acknowledge(ctx, batch)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Each unacknowledged message without a position is a duplicate after a failure, so the window bounds those.
func TestRemoteSourceStoresPositionsDuringAnAcknowledgement(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for partition, ahead := range map[string]uint64{"p": 400, "": 100} {
			r, m := newRig(t), slowAcks{newMemory(), make(chan struct{})}
			want := m.fill(partition, 1, 1000)
			o := r.through(m.memory, memorySpec("source", "duplicates", "window", "100"))
			o.Drivers = []driver.Driver{m}
			u := r.run(o)
			u.until("ahead", func(s connector.Status) bool { return s.Messages >= ahead })
			if _, got := r.peek(); uint64(len(got)) != ahead {
				t.Errorf("partition %q: the queue has %d unacknowledged messages, want %d", partition, len(got), ahead)
			}
			close(m.release)
			u.untilTrue("settled", m.allSettled)
			u.stop()
			_, got := r.peek()
			r.same(got, want)
		}
	})
}
