package mover

import (
	"context"
	"strings"
	"testing"

	"weida/broker/api/capacity"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
)

func TestMoveReportsDropsBesideAPublisher(t *testing.T) {
	t.Parallel()
	for _, deadLetterQueue := range []string{"", "dead"} {
		for _, selection := range []*queue.Selection{nil, {Offsets: []uint64{0, 1, 2}}} {
			w := newMoveWorld(t)
			w.apply("dead", control.QueueSpec{})
			policy := control.DeliveryPolicy{MaxLength: 3, DeadLetterQueue: deadLetterQueue}
			q, source := w.apply("q", control.QueueSpec{Delivery: policy}), w.apply("source", control.QueueSpec{})
			q.do(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{MaxLength: 3, DeadLetter: deadLetterQueue != ""}})
			source.publish(nil, numbered(3)...)
			ask := func(context.Context, uint64) (drops capacity.Drops, _ *wire.Error) {
				q.Read(func(s *queue.State) { drops = capacity.Drops{All: s.Overflowed(), Term: 1} })
				if q.Counts().In == 0 { // the move has found room for all
					q.publish(nil, "x", "y")
				}
				return drops, nil
			}
			req := RedriveRequest{To: q.uid(), Selection: selection, AskDrops: ask}
			got := New(source.Queue, source).Redrive(t.Context(), req)
			if got.Code != wire.QueueFull || got.Moved["q"] != 3 || !strings.Contains(got.Detail, "has dropped 2 of") {
				t.Errorf("dead letters to %q, selection %v: %+v", deadLetterQueue, selection, got)
			}
		}
	}
}
