package engine

import (
	"context"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
	"weida/internal/protocol/schedule"
)

// stallingPort is a clock, and a port whose target stores the next message only after a stall.
type stallingPort struct {
	*worldQueue
	fakeClock
	now   time.Time
	stall time.Duration
	dues  []time.Time // in the target
}

type stallingStream struct {
	MoveStream
	p *stallingPort
}

func (p *stallingPort) Now() time.Time { return p.now }

func (p *stallingPort) Sleep(_ context.Context, d time.Duration) { p.now = p.now.Add(d) }

func (p *stallingPort) Open(ctx context.Context, t MoveTarget) (MoveStream, *wire.Error) {
	stream, err := p.worldQueue.Open(ctx, t)
	return stallingStream{stream, p}, err
}

func (s stallingStream) Send(ctx context.Context, m MoveMessage) {
	s.p.Sleep(ctx, s.p.stall)
	s.p.stall = 0
	s.p.dues = append(s.p.dues, s.p.now.Add(m.Delay))
	s.MoveStream.Send(ctx, m)
}

// Two messages have the same due time. The second one is still waiting after the stall of the first, or has arrived.
func TestDelayedMessagesKeepTheirOrderAcrossMoves(t *testing.T) {
	t.Parallel()
	for _, stall := range []time.Duration{time.Second, 5 * time.Second} {
		w := newMoveWorld(t)
		w.control(control.Command{Raise: &control.Raise{To: feature.DelayedExchanges}})
		target, source := w.apply("target", control.QueueSpec{}), w.apply("source", control.QueueSpec{})
		p := &stallingPort{worldQueue: source, now: time.Unix(1, 0), stall: stall}
		source.clock.source = p
		source.clock.applied(1, 0, false)
		source.do(queue.Command{Kind: queue.Tick, Time: 1})
		headers := wire.Headers{{Key: schedule.Header, Value: schedule.AfterDelay}}
		for range 2 {
			source.store(queue.Command{Kind: queue.Publish, Scheduled: true, Delay: 3000}, headers, nil)
		}
		m := source.NewMover(p)
		for offset := range uint64(2) {
			source.do(queue.Command{Kind: queue.Tick, Time: source.Time()})
			m.Redrive(t.Context(), RedriveRequest{To: target.uid(), Selection: &queue.Selection{Offsets: []uint64{offset}}})
		}
		if len(p.dues) != 2 {
			t.Fatalf("%d messages are moved", len(p.dues))
		}
		if gap := p.dues[1].Sub(p.dues[0]); gap < 0 || gap > 100*time.Millisecond {
			t.Errorf("after a stall of %v, the second message is due %v after the first", stall, gap)
		}
	}
}
