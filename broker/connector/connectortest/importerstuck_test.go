//go:build full

package connectortest_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// impatient is a broker that ends its first connection when ended is closed.
type impatient struct {
	*memory
	ended, closed chan struct{}
}

type impatientSource struct {
	driver.Source
	broker impatient
}

func (b impatient) Parse(driver.Spec) (driver.Remote, error) { return b, nil }

func (b impatient) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	s, err := b.memory.OpenSource(ctx, o)
	if b.is(func() bool { return b.opens == 1 }) {
		s = impatientSource{s, b}
	}
	return s, err
}

func (s impatientSource) Probe(context.Context) (driver.Guarantee, error) {
	select {
	case <-s.broker.ended:
		return driver.Guarantee{}, errors.New("consumer timeout")
	default:
		return s.Guarantee(), nil
	}
}

func (s impatientSource) Close() error {
	close(s.broker.closed)
	return nil
}

func TestRemoteSourceConnectsAgainOnlyWhenTheQueueTakesAMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), impatient{newMemory(), make(chan struct{}), make(chan struct{})}
		spec := memorySpec("source", "duplicates")
		spec.Queue = r.limited(control.QueueSpec{Limits: control.QueueLimits{Messages: 5}})
		want := m.fill("", 1, 8)
		o := r.through(m.memory, spec)
		o.Drivers = []driver.Driver{m}
		u := r.run(o)
		u.untilWhy(control.Degraded, "QueueFull")
		close(m.ended)
		<-m.closed
		if s := u.untilRetried(3); s.Reason != "QueueFull" || !m.is(func() bool { return m.opens == 1 }) {
			t.Errorf("the source has connected again, or shows %+v", s)
		}
		r.same(slices.Compact(sorted(r.drain(r.queue, len(want)+1))), sorted(want))
		u.untilTrue("settled", m.allSettled)
	})
}
